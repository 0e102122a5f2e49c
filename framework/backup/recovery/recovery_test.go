package recovery

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/framework/backup/logship"
	"github.com/dbbasic/station/framework/backup/schedule"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/memory"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newStore(t *testing.T) *storagetest.Queued {
	store, err := memory.Open(t.Context())
	must(t, err)
	return &storagetest.Queued{Storage: store}
}

// export returns nil for an object that does not exist.
func export(t *testing.T, store storage.Storage, object id.Object) []byte {
	r, err := store.Export(t.Context(), object)
	if errs.Is(err, errs.NotFound) {
		return nil
	}
	must(t, err)
	content, err := io.ReadAll(r)
	must(t, errors.Join(err, r.Close()))
	return content
}

var objects = []id.Object{"cart:a", "cart:b", "cart:c"}

// change makes a random commit, removal or import, and returns its records.
func change(t *testing.T, store storage.Storage, random *rand.Rand, step int) (log []logship.Record) {
	object, value := objects[random.IntN(len(objects))], fmt.Sprint(step)
	info, err := storage.FindObject(t.Context(), store.Objects, object)
	must(t, err)
	stamp := hlc.Stamp{Time: hlc.Time(step + 1), Station: "s"}
	c := storage.Commit{Object: object, Incarnation: 1, Sequence: info.Sequence + 1, Position: info.Position + 1, Stamp: stamp}
	switch kind, archive := random.IntN(4), export(t, store, objects[0]); {
	case kind == 0 && info.Sequence > 0:
		c.Remove = true
	case kind == 0 && archive != nil:
		_, err := store.Import(t.Context(), object, bytes.NewReader(archive))
		must(t, err)
		return []logship.Record{{Kind: logship.Import, Object: object, Content: bytes.NewReader(archive)}}
	case kind == 1:
		u, err := store.WriteFile(t.Context(), object, strings.NewReader(value))
		must(t, err)
		file := storage.File{Name: "f", Size: u.Size, Hash: u.Hash, Time: time.Unix(1, 0), Stamp: stamp}
		c.Files = []storage.FileChange{{File: file, Upload: u.ID}}
		log = append(log, logship.Record{Kind: logship.Upload, Object: object, Name: u.ID, Content: strings.NewReader(value)})
	default:
		c.State = []storage.StateChange{{Key: fmt.Sprint("k", step%5), Value: []byte(value), Stamp: stamp}}
		c.Due, c.Absent = random.Uint64N(9), random.IntN(4) == 0
	}
	must(t, store.Commit(t.Context(), []storage.Commit{c})[0])
	return append(log, logship.Record{Kind: logship.Commits, Commits: []storage.Commit{c}})
}

func describe(t *testing.T, store storage.Storage) string {
	var text strings.Builder
	for _, object := range objects {
		o, err := store.Load(t.Context(), object)
		must(t, err)
		files, err := store.Files(t.Context(), storage.FilesQuery{Object: object, Limit: 9})
		must(t, err)
		fmt.Fprintln(&text, object, o.Incarnation, o.Position, o.Due, o.Absent, o.State, files)
	}
	return text.String()
}

// TestReplayMatchesTheOriginal exports each object at another moment, while objects change, vanish and return.
func TestReplayMatchesTheOriginal(t *testing.T) {
	data := t.TempDir()
	for seed := range uint64(100) {
		random, original, recovered := rand.New(rand.NewPCG(seed, 0)), newStore(t), newStore(t)
		var log []logship.Record
		step := 0
		run := func(most int) {
			for range random.IntN(most) {
				step++
				log = append(log, change(t, original, random, step)...)
			}
		}
		run(15)
		log = nil
		r := newReplay(recovered, data)
		r.station = "s"
		for _, object := range objects {
			run(5)
			if archive := export(t, original, object); archive != nil {
				info, err := recovered.Import(t.Context(), object, bytes.NewReader(archive))
				must(t, err)
				r.imported[object] = info
			}
		}
		tips := map[id.Object]backup.Tip{}
		for _, object := range objects {
			info, err := storage.FindObject(t.Context(), original.Objects, object)
			must(t, err)
			tips[object] = backup.Tip{Sequence: info.Sequence, Position: info.Position, Due: info.Due, Absent: info.Absent}
		}
		run(5)
		r.applyTips(&backup.Manifest{}, tips)
		for _, record := range log {
			must(t, r.apply(t.Context(), record))
		}
		must(t, r.finish(t.Context(), time.Time{}))
		if got, want := describe(t, recovered), describe(t, original); got != want {
			t.Fatalf("seed %d: recovered\n%swant\n%s", seed, got, want)
		}
	}
}

func TestSkippedCommitLeavesNoUpload(t *testing.T) {
	store := newStore(t)
	r := newReplay(store, t.TempDir())
	r.imported["shop"] = storage.ObjectInfo{Sequence: 1}
	must(t, r.apply(t.Context(), logship.Record{Kind: logship.Upload, Object: "shop", Name: "u", Content: strings.NewReader("x")}))
	upload := r.uploads[[2]string{"shop", "u"}]
	must(t, r.commit(t.Context(), storage.Commit{Object: "shop", Sequence: 1, Files: []storage.FileChange{{Upload: "u"}}}, time.Time{}))
	_, _, err := store.ReadUpload(t.Context(), "shop", upload)
	if upload == "" || !errs.Is(err, errs.NotFound) {
		t.Errorf("reading the upload %q returned %v, want it to be gone", upload, err)
	}
}

func TestCommitThatDoesNotFitIsDamage(t *testing.T) {
	r := newReplay(newStore(t), t.TempDir())
	c := storage.Commit{Object: "shop", Incarnation: 1, Sequence: 5, Stamp: hlc.Stamp{Time: 1, Station: "s"}}
	must(t, r.commit(t.Context(), c, time.UnixMicro(20)))
	err := r.finish(t.Context(), time.UnixMicro(10))
	if damage, ok := errors.AsType[*logship.DamageError](err); !ok || damage.Intact.UnixMicro() != 19 {
		t.Errorf("got %#v, want the log to be intact until just before the commit", err)
	}
}

func TestChoose(t *testing.T) {
	for name, c := range map[string]struct {
		backups string // newest first; each is a time, a stream or "-", and "!" if it is incomplete
		a, b    int64  // the ends of the streams
		id      string
		at      int64
		want    string
	}{
		"the newest":             {backups: "30b 10a", a: 20, b: 40, want: "30b"},
		"an earlier time":        {backups: "30b 10a", a: 20, b: 40, at: 25, want: "10a"},
		"during a backup":        {backups: "30a 10a", a: 40, at: 30, want: "10a"},
		"too early":              {backups: "10a", a: 20, at: 5, want: "no complete backup"},
		"the log has caught up":  {backups: "30- 10a", a: 40, want: "10a"},
		"the log has stopped":    {backups: "30- 10a", a: 20, want: "30-"},
		"an unfinished restore":  {backups: "30b! 10a", a: 20, b: 40, want: "30b!"},
		"an unreadable object":   {backups: "30-! 10a", a: 20, want: "10a"},
		"a rival":                {backups: "30b 10a", a: 50, b: 40, want: "two stations"},
		"the operator's station": {backups: "30b 10a", a: 50, b: 40, id: "10a", want: "10a"},
	} {
		s := Source{bucket: new(logship.Bucket)}
		s.listing.Streams = map[string]logship.Extent{"a": {Until: time.Unix(c.a, 0)}, "b": {Until: time.Unix(c.b, 0)}}
		for word := range strings.FieldsSeq(c.backups) {
			began := time.Unix(10*int64(word[0]-'0'), 0)
			b := schedule.Backup{ID: word, Time: began, State: schedule.Good}
			if word[2] != '-' {
				b.Log = logship.Span{Stream: word[2:3], Time: began.Add(time.Second)}
			}
			if strings.HasSuffix(word, "!") {
				b.State = schedule.Incomplete
			}
			s.listing.Backups = append(s.listing.Backups, b)
		}
		var at time.Time
		if c.at > 0 {
			at = time.Unix(c.at, 0)
		}
		if b, err := s.choose(c.id, at); err == nil && b.ID != c.want || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %s, %v; want %s", name, b.ID, err, c.want)
		}
	}
}

func TestPrepareDeletesOnlyAnUnfinishedRecovery(t *testing.T) {
	data := t.TempDir()
	file := filepath.Join(data, "objects.tsv")
	lock, err := Prepare(data)
	must(t, err)
	must(t, os.WriteFile(file, nil, 0o600))
	if _, err := Prepare(data); err == nil {
		t.Fatal("a running recovery was deleted")
	}
	must(t, lock.Close())
	lock, err = Prepare(data)
	must(t, errors.Join(err, lock.Close()))
	if _, err := os.Stat(file); err == nil {
		t.Error("the remains of an interrupted recovery were kept")
	}
	must(t, (&Marker{Stage: Unfinished}).Advance(data, Rehearsal))
	if _, err := Prepare(data); err == nil {
		t.Error("a finished recovery was deleted")
	}
}

func TestOldServersClockWasAhead(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	s := Source{listing: schedule.Listing{
		Backups: []schedule.Backup{
			{ID: "new", Time: at(10), Log: logship.Span{Stream: "new", Time: at(11)}, Supersedes: at(90)},
			{ID: "old", Time: at(80), Log: logship.Span{Stream: "old", Time: at(81)}},
		},
		Streams: map[string]logship.Extent{"new": {Until: at(20)}, "old": {Until: at(90)}},
	}}
	b, err := s.choose("", time.Time{})
	if last, _ := s.LastWrite(); err != nil || b.ID != "new" || !last.Equal(at(20)) {
		t.Errorf("got the backup %s, %v and the last write at %d", b.ID, err, last.Unix())
	}
}

func TestTimeBetweenTwoStreamsIsReported(t *testing.T) {
	old := schedule.Backup{Log: logship.Span{Stream: "old"}}
	streams := map[string]logship.Extent{"old": {Until: time.Unix(20, 0)}, "new": {Until: time.Unix(50, 0)}}
	listing := schedule.Listing{Backups: []schedule.Backup{old}, Streams: streams}
	p := Plan{Backup: old, log: new(logship.Log), source: &Source{listing: listing}}
	for second, want := range map[int64]bool{15: false, 30: true} {
		p.at = time.Unix(second, 0)
		if got := p.warnings(time.Unix(14, 0)); strings.Contains(got[0], "not recovered") != want {
			t.Errorf("at %d: got %q", second, got)
		}
	}
}
