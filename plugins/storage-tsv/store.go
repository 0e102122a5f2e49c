// Package storagetsv is the bundled storage plugin: everything an object
// holds, in text files that cat, an editor and git understand. DESIGN.md beside
// it says how the files look and why. The package runs no object, talks to no
// other station, and never answers from what it has not made durable.
package storagetsv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/journal"
	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
)

// Limits and timings; DESIGN.md says where they come from.
const (
	segmentSize     = 16 << 20              // bytes after which a journal segment is full
	logSize         = 1 << 20               // bytes after which a file of a log is closed: a search by time reads one
	maxSealed       = 4                     // full segments that may wait to be flushed
	flushDelay      = 50 * time.Millisecond // between rounds of the flusher, at least, so that changes of a key gather
	restShare       = 20                    // how many times as long as it worked the flusher rests, and most of flushDelay's that it rests
	retryDelay      = time.Second           // after a round that failed
	checkpointEvery = time.Minute           // at most, between a change and the checkpoint that covers it
	syncAllAbove    = 64                    // touched objects above which a checkpoint syncs the whole file system
	recentOver      = 64 << 10              // bytes of state.tsv above which it is merged
	middleOver      = 512 << 10             // bytes of middle.tsv below which it is not merged
)

// Store is a storage.Storage over a folder of TSV files.
type Store struct {
	log     *slog.Logger
	version string

	// What tests replace before Configure.
	openFS       func(dir string) (vfs.FS, error)
	fatal        func(error) // ends the process
	segmentSize  int64
	logSize      int64
	now          func() time.Time // tells what is too old
	flushDelay   time.Duration
	scan         scanLimits
	levels       levelSizes
	syncAllAbove int
	uploadTTL    time.Duration
	manual       bool // no flusher of its own: the test calls round

	lifecycle sync.RWMutex // held for reading during each call; for writing by Configure and Close
	used      bool         // by Configure or Close
	open      bool
	trouble   [allParts]atomic.Pointer[error]
	dead      atomic.Bool // a write's outcome is unknown: nothing more is served

	fs      vfs.FS
	dir     string
	station id.Station
	boot    uint64
	high    atomic.Uint64 // hlc.Time
	rows    uint64        // objects of which objects.tsv has a row, as a start finds or makes it

	objects directory

	fsync        fsyncMode
	logRetention time.Duration // 0: entries are kept for ever
	maxLogSize   int64         // bytes per object

	journal journal.Journal // guarded by journalMu
	start   replay          // what the journal held
	flusher flusher         // of the flusher's goroutine alone
	dirt    dirt            // what the flusher has to do
	damage  damage
	rowsMu  sync.Mutex // guards objects.tsv and flusher.rows; taken before journalMu

	importing map[id.Object]bool // guarded by journalMu
	bootFloor uint64             // boots up to this one are not given out; guarded by rowsMu
	bootNamed uint64             // the highest one of this station that an entry of a commit names; guarded by journalMu

	uploads uploads

	journalMu sync.Mutex
}

var _ storage.Storage = (*Store)(nil)

// New gives a store that waits for Configure. Version is the plugin's own.
func New(log *slog.Logger, version string) *Store {
	s := &Store{
		log: log, version: version, journal: journal.Journal{Options: journal.Options{Syncs: plugin.NewDurations()}}, damage: damage{seen: map[string]map[int64]bool{}},
		importing: map[id.Object]bool{}, uploads: uploads{byID: map[string]*uploadState{}, ready: map[id.Object]bool{}},
		openFS: vfs.Open, segmentSize: segmentSize, flushDelay: flushDelay, syncAllAbove: syncAllAbove,
		uploadTTL: storage.UploadTTL, logSize: logSize, now: time.Now,
		scan: scanLimits{lines: 100_000, bytes: 4 << 20, time: 250 * time.Millisecond}, levels: levelSizes{recentOver, middleOver},
	}
	s.fatal = func(err error) {
		s.log.Error("the storage ends: what was written may not be durable", "error", err)
		os.Exit(1)
	}
	return s
}

// Info implements plugin.Plugin.
func (s *Store) Info() plugin.Info {
	return plugin.Info{Name: "tsv", Kind: plugin.Storage, Version: s.version, Options: schema}
}

// Configure opens the data folder, replays its journal, and makes the new boot
// number durable. Errors: errs.Invalid for a folder of another station or of a
// newer format, errs.Unavailable for one that is locked or cannot be used.
func (s *Store) Configure(ctx context.Context, c plugin.Config) error {
	s.lifecycle.Lock()
	defer s.lifecycle.Unlock()
	if s.used {
		return errs.New(errs.Invalid, "", "A store is configured once.")
	}
	s.used = true
	if _, err := id.ParseStation(string(c.Station)); err != nil {
		return err
	}
	if !filepath.IsAbs(c.DataDir) {
		return errs.New(errs.Invalid, "", "%q is not the absolute path of a data folder.", c.DataDir)
	}
	v, err := schema.Parse(c.Options)
	if err != nil {
		return err
	}
	s.fsync, s.logRetention = fsyncMode(v.String("fsync")), cmp.Or(s.logRetention, v.Duration("log_retention")) // what a test has set stays
	s.maxLogSize = cmp.Or(s.maxLogSize, v.Integer("max_log_size"))
	s.dir, s.station = c.DataDir, c.Station
	if err := s.openFolder(ctx); err != nil {
		if e, ok := errors.AsType[*errs.Error](err); ok {
			return e
		}
		return errs.Wrap(errs.Unavailable, "storage.Configure", err, "The data folder %s cannot be used.", s.dir)
	}
	s.open = true
	s.startFlusher()
	return nil
}

func (s *Store) openFolder(ctx context.Context) (err error) {
	began := time.Now()
	if s.fs, err = s.openFS(s.dir); err != nil {
		return err
	}
	lock := func() error { return s.fs.Lock(ctx) }
	for _, step := range []func() error{lock, s.makeFolders, s.readStation, s.readObjects, s.finishImports, s.readJournal, s.writeStation} {
		if err := step(); err != nil {
			_ = s.fs.Close()
			return err
		}
	}
	s.opened(time.Since(began))
	return nil
}

// makeFolders makes the folders that are missing. Their names are durable with
// station.tsv, the last that a start writes; until then nothing in them has to be.
func (s *Store) makeFolders() error {
	err := s.fs.Mkdir("journal")
	for k := range allKinds {
		err = errors.Join(err, s.fs.Mkdir(k.folder()))
	}
	return err
}

// enter begins a call; leave ends it.
func (s *Store) enter() error {
	s.lifecycle.RLock()
	if s.open && !s.dead.Load() {
		return nil
	}
	s.lifecycle.RUnlock()
	return errs.New(errs.Unavailable, "", "The storage is not open.")
}

func (s *Store) leave() { s.lifecycle.RUnlock() }

// failStop stops the store after a write with an unknown outcome: an fsync failed, or a partial write could not be undone.
func (s *Store) failStop(err error) {
	s.dead.Store(true)
	s.is(wholeStore, fmt.Errorf("The storage has ended: %w", err))
	s.is(flusherPart, err) // no Commit waits for it any more
	s.fatal(err)
}

// part is a part of the store that may be in trouble.
type part int

const (
	wholeStore  part = iota // it has ended, or is closed
	journalPart             // the last batch could not be written
	flusherPart             // the last round failed
	mergePart               // a merge failed, and was not made up for
	allParts
)

// is notes how a part of the store is: well, or why it is not.
func (s *Store) is(p part, err error) {
	if err == nil {
		s.trouble[p].Store(nil)
		return
	}
	why := err // that a part is well costs no memory
	s.trouble[p].Store(&why)
}

// Health implements plugin.Plugin. It reads memory alone.
func (s *Store) Health(context.Context) plugin.Health {
	for i := range s.trouble {
		if err := s.trouble[i].Load(); err != nil {
			return plugin.Health{Problem: (*err).Error()}
		}
	}
	return plugin.Health{OK: true}
}

// Close flushes everything, so that the next start has nothing to replay,
// and releases the folder. Where that fails nothing is lost: the journal stays.
func (s *Store) Close(context.Context) error {
	s.stopFlusher() // first: a Commit that waits for room must not wait for ever
	s.lifecycle.Lock()
	defer s.lifecycle.Unlock()
	s.used = true
	if !s.open {
		return nil
	}
	s.open = false
	var err error
	if !s.dead.Load() {
		err = errors.Join(s.round(true), s.dropUploads(func(*uploadState) bool { return true }))
	}
	s.is(wholeStore, errors.New("The storage is closed."))
	s.journal.Close()
	if err = errors.Join(err, s.fs.Close()); err != nil {
		return errs.Wrap(errs.Unavailable, "storage.Close", err, "The data folder %s was not closed in order; its journal is kept.", s.dir)
	}
	return nil
}

// Boot implements storage.Storage.
func (s *Store) Boot(context.Context) (storage.Boot, error) {
	if err := s.enter(); err != nil {
		return storage.Boot{}, err
	}
	defer s.leave()
	return storage.Boot{Number: s.boot, High: hlc.Time(s.high.Load())}, nil
}

// observe raises the highest stamp time. Only one goroutine calls it at a time.
func (s *Store) observe(t hlc.Time) {
	if uint64(t) > s.high.Load() {
		s.high.Store(uint64(t))
	}
}

// directory is the objects of a store.
type directory struct {
	mu     sync.RWMutex
	byID   map[id.Object]*object
	sorted []id.Object
	fresh  []id.Object // not in sorted yet
}

func (d *directory) get(o id.Object) *object {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.byID[o]
}

func (d *directory) add(o *object) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.byID == nil {
		d.byID = map[id.Object]*object{}
	}
	d.byID[o.id] = o
	d.fresh = append(d.fresh, o.id)
}

func (d *directory) len() int {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return len(d.byID)
}

// list gives the ids in order. The slice is not changed afterwards.
func (d *directory) list() []id.Object {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.fresh) > 0 {
		d.sorted, d.fresh = slices.Concat(d.sorted, d.fresh), nil
		slices.Sort(d.sorted)
	}
	return d.sorted
}

// fsyncMode says when the journal is synced. In every mode what is flushed
// into the objects' files stands, synced, in the journal first; a failed fsync
// ends the store; and what a power cut takes are the last commits in the order in
// which they were acknowledged, each whole.
type fsyncMode string

const (
	fsyncAlways   fsyncMode = "always"   // before a commit is acknowledged
	fsyncInterval fsyncMode = "interval" // at most syncEvery later
	fsyncNever    fsyncMode = "never"    // before a flush alone, once a minute
)

// syncEvery is how old, in the mode interval, a commit is at most that a power
// cut may take.
const syncEvery = time.Second

// unsyncedModes are those in which commits are not synced one by one: how long the flusher rests, which syncs
// the journal before it flushes, and what a power cut may take.
var unsyncedModes = map[fsyncMode]struct {
	rest  time.Duration
	takes string
}{
	fsyncInterval: {syncEvery, "in the second before it"},
	fsyncNever:    {checkpointEvery, "in the minute before it, or more under load"},
}

// schema declares the settings of the plugin.
var schema = plugin.Schema{
	{
		Name: "fsync", Type: plugin.String, Default: string(fsyncAlways), OneOf: []string{string(fsyncAlways), string(fsyncInterval), string(fsyncNever)},
		Doc: "When changes are synced to disk. always: before they are acknowledged. interval: within a second; a power cut may take the last second. " +
			"never: about once a minute; a power cut may take what came since. A crash or a kill of the station takes nothing in any mode.",
	},
	{
		Name: "log_retention", Type: plugin.Duration, Default: "0",
		Doc: "How long log entries are kept at least, such as 720h or 30d, and at most an eighth longer. 0 keeps them for ever.",
	},
	{
		Name:    "max_log_size",
		Type:    plugin.Integer,
		Default: strconv.Itoa(defaultMaxLogSize),
		Min:     minMaxLogSize,
		Max:     1 << 50,
		Doc:     "Size limit of each object's log, in bytes. A log that exceeds it loses its oldest entries, regardless of log_retention.",
	},
}

// opened says, in one line, what a start has found, without what there was none of. It is a warning where something was
// damaged or cut off.
func (s *Store) opened(took time.Duration) {
	level := slog.LevelInfo
	if s.damage.count() > 0 || s.start.Torn > 0 {
		level = slog.LevelWarn
	}
	retention := "for ever"
	if s.logRetention > 0 {
		retention = s.logRetention.String()
	}
	found := []any{"path", s.dir, "boot", s.boot, "objects", s.objects.len()}
	for _, f := range []struct {
		name  string
		count int64
	}{
		{"commits_replayed", int64(s.start.replayed)},
		{"journal_segments", int64(s.start.Segments)},
		{"torn_bytes_cut", s.start.Torn},
		{"lines_edited_by_hand", s.damage.edited.Load()},
		{"lines_damaged", int64(s.damage.count())},
	} {
		if f.count > 0 {
			found = append(found, f.name, f.count)
		}
	}
	found = append(found, "fsync", string(s.fsync), "log_retention", retention, "max_log_size", s.maxLogSize)
	found = append(found, "took", took.Round(time.Millisecond).String())
	s.log.Log(context.Background(), level, "data folder opened", found...)
	if m, is := unsyncedModes[s.fsync]; is {
		s.log.Warn("fsync is " + string(s.fsync) + ": a power cut may take changes that were acknowledged " + m.takes)
	}
}

// Metrics implements plugin.Plugin. It reads memory alone.
func (s *Store) Metrics(context.Context) []plugin.Metric {
	return []plugin.Metric{
		s.journal.Syncs.Metric("fsync_duration_seconds", "Duration of journal fsyncs."),
		{Name: "journal_written_bytes_total", Help: "Bytes that were written to the journal.", Type: plugin.Counter, Samples: plugin.One(float64(s.journal.Written.Load()))},
		{Name: "journal_segments", Help: "Files of the journal that are not flushed yet, the one that grows included.", Type: plugin.Gauge, Samples: plugin.One(float64(s.journal.Files.Load()))},
		{Name: "objects", Help: "Objects that the storage knows, deleted ones and modules included.", Type: plugin.Gauge, Samples: plugin.One(float64(s.objects.len()))},
	}
}
