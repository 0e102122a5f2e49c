// Package storagetsv is the bundled storage plugin. It keeps all object data in text files that you can use with cat, an
// editor and git. Reads never return data that has not been committed to the journal. The package does not run objects
// or communicate with other stations.
//
// DESIGN.md describes the file formats and their rationale.
package storagetsv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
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

// Limits and timings. See DESIGN.md for the background.
const (
	segmentSize     = 16 << 20              // size at which a journal segment is full
	logSize         = 1 << 20               // size at which a log file is closed; a search by timestamp reads only one file
	maxSealed       = 4                     // number of full segments that may wait to be flushed
	flushDelay      = 50 * time.Millisecond // minimum pause between flusher rounds, so that updates to a key coalesce
	pauseRatio      = 20                    // ratio of the flusher's pause time to its work time; a pause is at most pauseRatio*flushDelay
	retryDelay      = time.Second           // pause after a failed round
	checkpointEvery = time.Minute           // maximum time between a change and the checkpoint that covers it
	syncAllAbove    = 64                    // a checkpoint that covers more than this many objects syncs the whole file system
	recentOver      = 64 << 10              // size above which state.tsv is merged
	middleOver      = 512 << 10             // minimum size at which middle.tsv is merged
	mergeStep       = 1 << 20               // bytes that a merge into base.tsv writes between two checks for a full segment
)

// Store implements storage.Storage on a folder of TSV files.
type Store struct {
	log     *slog.Logger
	version string

	// Tests may override these fields before Configure.
	openFS       func(dir string) (vfs.FS, error)
	fatal        func(error) // exits the process
	segmentSize  int64
	logSize      int64
	now          func() time.Time // clock for log retention and purges
	flushDelay   time.Duration
	scan         scanLimits
	levels       levelSizes
	mergeStep    int64
	syncAllAbove int
	uploadTTL    time.Duration
	manual       bool // disables the flusher goroutine; the test calls round

	lifecycle sync.RWMutex // read-locked during each call; write-locked by Configure and Close
	used      bool         // Configure or Close has been called
	open      bool
	problems  [allParts]atomic.Pointer[error]
	dead      atomic.Bool // a write had an unknown outcome, so all calls fail

	fs      vfs.FS
	dir     string
	station id.Station
	boot    uint64
	high    atomic.Uint64 // highest stamp time seen, as an hlc.Time
	rows    uint64        // minimum number of objects in objects.tsv; guarded by rowsMu

	objects     directory
	rowsRebuilt bool // objects.tsv was damaged or missing at startup

	fsync        fsyncMode
	logRetention time.Duration // 0 keeps entries forever
	maxLogSize   int64         // bytes per object

	journal journal.Journal // guarded by journalMu
	start   replay          // result of the journal replay
	flusher flusher         // owned by the flusher goroutine
	queues  workQueues      // work queued for the flusher
	damage  damage
	losses  losses
	rowsMu  sync.Mutex // guards objects.tsv and flusher.rows; taken before journalMu

	importing map[id.Object]bool // guarded by journalMu
	bootFloor uint64             // boot numbers up to and including this value must not be issued; guarded by rowsMu
	bootNamed uint64             // highest boot number in this station's committed log entries; guarded by journalMu

	uploads uploads
	indexes indexCache
	space   space

	journalMu sync.Mutex
}

var (
	_ storage.Storage      = (*Store)(nil)
	_ storage.StreamLoader = (*Store)(nil)
)

// New returns an unconfigured store. version is the plugin version that Info reports.
func New(log *slog.Logger, version string) *Store {
	s := &Store{
		log:          log,
		version:      version,
		journal:      journal.Journal{Options: journal.Options{Syncs: plugin.NewDurations()}},
		damage:       damage{seen: map[string]map[int64]bool{}},
		losses:       losses{byOwner: map[owner]map[string]loss{}},
		objects:      newDirectory(),
		flusher:      flusher{removed: map[*object]uint64{}},
		importing:    map[id.Object]bool{},
		uploads:      uploads{byID: map[string]*uploadState{}, held: map[id.Object]int64{}, ready: map[id.Object]bool{}},
		openFS:       vfs.Open,
		segmentSize:  segmentSize,
		flushDelay:   flushDelay,
		syncAllAbove: syncAllAbove,
		uploadTTL:    storage.UploadTTL,
		logSize:      logSize,
		now:          time.Now,
		scan:         scanLimits{lines: 100_000, bytes: 4 << 20, time: 250 * time.Millisecond},
		levels:       levelSizes{recentOver, middleOver},
		mergeStep:    mergeStep,
	}
	s.fatal = func(err error) {
		s.log.Error("storage is exiting because recent writes may not be durable", "error", err)
		os.Exit(1)
	}
	return s
}

// Info implements plugin.Plugin.
func (s *Store) Info() plugin.Info {
	return plugin.Info{Name: "tsv", Kind: plugin.Storage, Version: s.version, Options: schema}
}

// Configure opens the data folder, replays its journal and makes the new boot number durable. It returns errs.Invalid
// if the folder belongs to another station or has an unsupported format, and errs.Unavailable if the folder is locked
// or unusable.
func (s *Store) Configure(ctx context.Context, c plugin.Config) error {
	s.lifecycle.Lock()
	defer s.lifecycle.Unlock()
	if s.used {
		return errs.New(errs.Invalid, "", "The store has already been configured or closed.")
	}
	s.used = true
	if _, err := id.ParseStation(string(c.Station)); err != nil {
		return err
	}
	if !filepath.IsAbs(c.DataDir) {
		return errs.New(errs.Invalid, "", "The data folder must be an absolute path, not %q.", c.DataDir)
	}
	v, err := schema.Parse(c.Options)
	if err != nil {
		return err
	}
	s.fsync = fsyncMode(v.String("fsync"))
	limits := storage.ReadLogLimits(v)
	s.logRetention = cmp.Or(s.logRetention, limits.Retention) // tests may preset it
	s.maxLogSize = cmp.Or(s.maxLogSize, limits.MaxSize)
	s.dir, s.station = c.DataDir, c.Station
	if err := s.openFolder(ctx); err != nil {
		if e, ok := errors.AsType[*errs.Error](err); ok {
			return e
		}
		return errs.Wrap(errs.Unavailable, "storage.Configure", err, "Cannot open the data folder %s.", s.dir)
	}
	s.open = true
	s.startFlusher()
	return nil
}

func (s *Store) openFolder(ctx context.Context) (err error) {
	began := time.Now()
	s.fs, err = s.openFS(s.dir)
	if err != nil {
		return err
	}
	lock := func() error { return s.fs.Lock(ctx) }
	steps := []func() error{
		s.checkFormat, lock, s.removeBallast, s.makeFolders,
		s.readStation, s.readLosses, s.readObjects, s.finishImports, s.readJournal, s.writeStation,
	}
	for _, step := range steps {
		if err := step(); err != nil {
			_ = s.fs.Close()
			return err
		}
	}
	s.growBallast()
	s.opened(time.Since(began))
	return nil
}

// makeFolders creates any missing top-level folders. It does not sync them, because the last step of startup writes
// station.tsv and syncs the data folder, which makes the new folders durable too.
func (s *Store) makeFolders() error {
	err := s.fs.Mkdir("journal")
	for k := range allKinds {
		err = errors.Join(err, s.fs.Mkdir(k.folder()))
	}
	if errors.Is(err, vfs.ErrLink) {
		return errs.Wrap(errs.Invalid, "storage.Configure", err, "The data folder %s has a symbolic link in place of a folder, "+
			"which the station cannot follow. Mount the other disk there instead, or move the whole data folder.", s.dir)
	}
	return err
}

// enter keeps the store open until the matching call to leave. It fails if the store is closed or has stopped.
func (s *Store) enter() error {
	s.lifecycle.RLock()
	if s.open && !s.dead.Load() {
		return nil
	}
	s.lifecycle.RUnlock()
	return errs.New(errs.Unavailable, "", "Storage is not open.")
}

func (s *Store) leave() { s.lifecycle.RUnlock() }

// failStop stops the store after a write with an unknown outcome: an fsync failed, or a partial write could not be undone.
func (s *Store) failStop(err error) {
	s.dead.Store(true)
	s.setHealth(wholeStore, fmt.Errorf("Storage has stopped: %w", err))
	s.setHealth(flusherPart, err) // releases commits that are waiting for the flusher
	s.fatal(err)
}

// part identifies a component of the store in health reports.
type part int

const (
	wholeStore  part = iota // the store has stopped or is closed
	spacePart               // the disk is full; see isFull
	journalPart             // the last batch could not be written
	flusherPart             // the last round failed
	mergePart               // a merge failed and has not succeeded since
	allParts
)

// setHealth records the health of a component. A nil err means healthy.
func (s *Store) setHealth(p part, err error) {
	if err == nil {
		s.problems[p].Store(nil)
		return
	}
	why := err // copied so that the healthy path does not allocate
	s.problems[p].Store(&why)
}

// Health implements plugin.Plugin. It does no I/O.
func (s *Store) Health(context.Context) plugin.Health {
	for i := range s.problems {
		if err := s.problems[i].Load(); err != nil {
			return plugin.Health{Problem: (*err).Error()}
		}
	}
	return plugin.Health{OK: true}
}

// Close flushes all pending commits, so that the next startup has nothing to replay, and unlocks the folder. If the
// flush fails, the journal is kept and no data is lost.
func (s *Store) Close(context.Context) error {
	s.stopFlusher() // before locking, or a Commit in waitForRoom would block forever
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
		if rows := s.countRows(); err == nil && rows > s.rows { // so that the next startup notices if the new rows disappear
			s.rows = rows
			err = s.writeStation()
		}
	}
	s.setHealth(wholeStore, errors.New("Storage is closed."))
	s.journal.Close()
	if err = errors.Join(err, s.fs.Close()); err != nil {
		return errs.Wrap(errs.Unavailable, "storage.Close", err,
			"The data folder %s was not closed cleanly. Its journal will be replayed at the next startup.", s.dir)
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

// observe raises the highest stamp time to t. It must not be called concurrently.
func (s *Store) observe(t hlc.Time) {
	if uint64(t) > s.high.Load() {
		s.high.Store(uint64(t))
	}
}

// fsyncMode determines when the journal is synced. In every mode, a commit is durable in the journal before it is
// flushed to the object's files, and a failed fsync stops the store. A power failure can lose only the most recently
// acknowledged commits, and never leaves a commit partially applied.
type fsyncMode string

const (
	fsyncAlways   fsyncMode = "always"   // before a commit is acknowledged
	fsyncInterval fsyncMode = "interval" // within syncEvery of the acknowledgment
	fsyncNever    fsyncMode = "never"    // only before a flush, once a minute
)

// syncEvery is the maximum age of a commit that a power failure can lose in interval mode.
const syncEvery = time.Second

// unsyncedModes describes the modes that do not sync each commit. rest is the pause between flusher rounds, each of
// which syncs the journal first. atRisk describes the commits that a power failure can lose.
var unsyncedModes = map[fsyncMode]struct {
	rest   time.Duration
	atRisk string
}{
	fsyncInterval: {syncEvery, "in the last second"},
	fsyncNever:    {checkpointEvery, "in the last minute, or longer under load"},
}

// schema declares the plugin's settings.
var schema = append(plugin.Schema{
	{
		Name:    "fsync",
		Type:    plugin.String,
		Default: string(fsyncAlways),
		OneOf:   []string{string(fsyncAlways), string(fsyncInterval), string(fsyncNever)},
		Doc: `When to sync changes to disk: "always" (before each change is acknowledged), "interval" (within a second) or ` +
			`"never" (only by a background sync, about once a minute). A power failure can lose changes that have not been synced. ` +
			"If only the station process crashes or is killed, no changes are lost in any mode.",
	},
}, storage.LogOptions()...)

// opened logs a one-line startup summary, omitting counters that are zero. It logs a warning if data was damaged or
// truncated.
func (s *Store) opened(took time.Duration) {
	level := slog.LevelInfo
	if s.damage.count() > 0 || s.start.Torn > 0 {
		level = slog.LevelWarn
	}
	retention := "forever"
	if s.logRetention > 0 {
		retention = s.logRetention.String()
	}
	found := []any{"path", s.dir, "boot", s.boot, "objects", s.objects.liveLen()}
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
		s.log.Warn("fsync is " + string(s.fsync) + ": a power failure can lose changes acknowledged " + m.atRisk)
	}
}

// Metrics implements plugin.Plugin. It does no I/O.
func (s *Store) Metrics(context.Context) []plugin.Metric {
	return []plugin.Metric{
		s.journal.Syncs.Metric("fsync_duration_seconds", "Duration of journal fsyncs."),
		{
			Name:    "journal_written_bytes_total",
			Help:    "Bytes written to the journal.",
			Type:    plugin.Counter,
			Samples: plugin.One(float64(s.journal.Written.Load())),
		},
		{
			Name:    "journal_segments",
			Help:    "Number of journal segments not yet flushed, including the active one.",
			Type:    plugin.Gauge,
			Samples: plugin.One(float64(s.journal.Files.Load())),
		},
		{
			Name:    "objects",
			Help:    "Number of objects in storage, including modules and deleted objects.",
			Type:    plugin.Gauge,
			Samples: plugin.One(float64(s.objects.liveLen())),
		},
	}
}
