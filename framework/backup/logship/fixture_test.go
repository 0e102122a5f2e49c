package logship

import (
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/memory"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fakeS3 is the part of S3 that a Bucket uses. The end-to-end tests use real servers.
type fakeS3 struct {
	*Bucket
	mu       sync.Mutex
	objects  map[string][]byte
	requests int
	refuse   bool
}

func newS3(t *testing.T) *fakeS3 {
	s := &fakeS3{objects: map[string][]byte{}}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	client, err := minio.New(server.Listener.Addr().String(), &minio.Options{Region: "test", Transport: server.Client().Transport})
	s.Bucket = &Bucket{name: "bucket", client: func() (*minio.Client, error) { return client, err }}
	return s
}

func (s *fakeS3) with(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *fakeS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests++
	key, q := strings.TrimPrefix(r.URL.Path, "/bucket/"), r.URL.Query()
	switch {
	case s.refuse || err != nil:
		w.WriteHeader(http.StatusForbidden)
	case r.Method == http.MethodPut:
		s.objects[key] = body
	case q.Has("delete"):
		for _, match := range regexp.MustCompile("<Key>(.*?)</Key>").FindAllSubmatch(body, -1) {
			delete(s.objects, string(match[1]))
		}
		fmt.Fprint(w, "<DeleteResult/>")
	case q.Has("list-type"):
		s.serveList(w, q.Get("prefix"), q.Get("start-after"))
	case s.objects[key] == nil:
		w.WriteHeader(http.StatusNotFound)
	default:
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		_, _ = w.Write(s.objects[key])
	}
}

func (s *fakeS3) serveList(w io.Writer, prefix, after string) {
	rows := map[string]bool{}
	for key := range s.objects {
		rest, matches := strings.CutPrefix(key, prefix)
		if folder, _, nested := strings.Cut(rest, "/"); matches && nested {
			rows["<CommonPrefixes><Prefix>"+prefix+folder+"/</Prefix></CommonPrefixes>"] = true
		} else if matches && key > after {
			rows["<Contents><Key>"+key+"</Key></Contents>"] = true
		}
	}
	sorted := slices.Sorted(maps.Keys(rows))
	fmt.Fprintf(w, "<ListBucketResult>%s</ListBucketResult>", strings.Join(sorted[:min(len(sorted), pageSize)], ""))
}

// station is a Recorder on storage in memory. It uploads only when a test asks for that, or the backlog is large.
type station struct {
	*Recorder
	t    *testing.T
	stop func()
	key  []byte
	span Span
}

func newStation(t *testing.T, s3 *fakeS3) *station {
	store, err := memory.Open(t.Context())
	must(t, err)
	s := &station{t: t}
	s.start(Options{
		Store: &storagetest.Queued{Storage: store}, Bucket: s3.Bucket, Interval: time.Hour, Log: slog.New(slog.DiscardHandler),
		Files: Files{Data: t.TempDir(), Paths: []string{"certificates"}},
		Room:  func() (int64, error) { return maxDisk, nil },
	})
	must(t, s.Reconcile(t.Context(), nil, false))
	s.backUp()
	return s
}

func (s *station) start(o Options) {
	s.Recorder = NewRecorder(o)
	s.stop = sync.OnceFunc(s.Start(s.t.Context()))
	s.t.Cleanup(s.stop)
}

// clone starts a station on the same storage, and on a copy of the data folder.
func (s *station) clone() *station {
	c, o := *s, s.Options
	o.Files.Data = s.t.TempDir()
	must(s.t, os.CopyFS(o.Files.Data, os.DirFS(s.Files.Data)))
	c.start(o)
	return &c
}

func (s *station) reconcile() Status {
	must(s.t, s.Reconcile(s.t.Context(), []string{s.span.Stream}, false))
	return s.Status()
}

func (s *station) backUp() {
	key, end := s.BeginBackup(s.t.Context())
	s.key, s.span = key, end()
	s.reconcile()
}

func (s *station) sync() {
	s.t.Helper()
	if !s.drain(s.t.Context(), s.stream) {
		s.t.Fatal("the upload failed:", s.Status().Err)
	}
}

var stamp = hlc.Stamp{Time: 1, Station: "s"}

// commit stores a commit whose request ID is name, with a file for each content.
func (s *station) commit(to Writer, name string, contents ...string) {
	s.t.Helper()
	info, err := storage.FindObject(s.t.Context(), s.Store.Objects, "shop")
	must(s.t, err)
	c := storage.Commit{Object: "shop", Incarnation: 1, Sequence: info.Sequence + 1, Stamp: stamp, RequestID: name}
	for i, content := range contents {
		u, err := to.WriteFile(s.t.Context(), c.Object, strings.NewReader(content))
		must(s.t, err)
		file := storage.File{Name: fmt.Sprint("f", i), Size: u.Size, Hash: u.Hash, Time: time.Unix(1, 0), Stamp: stamp}
		c.Files = append(c.Files, storage.FileChange{File: file, Upload: u.ID})
	}
	done := make(chan error)
	to.Begin([]storage.Commit{c}, func(results []error) { done <- results[0] })
	must(s.t, <-done)
}

// wantLog checks the log from the last backup until a time. It has each commit's request ID, and the size of any other content.
func (s *station) wantLog(until time.Time, want string) {
	s.t.Helper()
	l, err := s.Bucket.Follow(s.t.Context(), s.span, until)
	must(s.t, err)
	var words []string
	_, err = l.Read(s.t.Context(), s.key, func(r Record) error {
		for _, c := range r.Commits {
			words = append(words, c.RequestID)
		}
		size, err := io.Copy(io.Discard, r.Content)
		if r.Kind != Commits {
			words = append(words, fmt.Sprint(size))
		}
		return err
	}, func(int) {})
	if got := strings.Join(words, " "); got != want || err != nil {
		s.t.Fatalf("got the log %q, %v; want %q", got, err, want)
	}
}
