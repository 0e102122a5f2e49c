package logship

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/kernelside"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

var latest time.Time

func TestEveryStorageMethodIsAccountedFor(t *testing.T) {
	unlogged := strings.Fields("Boot Objects Due Instances Sizes Load LoadPacked State Logs Export Versions Version ReadUpload Files " +
		"ReadFile Losses " +
		"Info Configure Health Metrics Close SetProcess Up " + // the plugin's life cycle
		"Roster Acquire Own Revoke Renew Release " + // only for shared storage
		"Commit") // a station uses only Begin; see TestStoreHasNoCommit in package server
	for _, contract := range []reflect.Type{reflect.TypeFor[storage.Storage](), reflect.TypeFor[*kernelside.StorageCalls]()} {
		for m := range contract.Methods() {
			if _, logged := reflect.TypeFor[Writer]().MethodByName(m.Name); !logged && !slices.Contains(unlogged, m.Name) {
				t.Errorf("%s has the method %s; add it to Writer if it changes data, and otherwise to this test", contract, m.Name)
			}
		}
	}
}

func TestLogHasEveryChangeInOrder(t *testing.T) {
	t.Parallel()
	s := newStation(t, newS3(t))
	s.commit(s, "first", "", "abc")
	moment := time.Now()
	time.Sleep(time.Millisecond)
	s.commit(s, "second")
	s.sync()
	s.commit(s, "large", strings.Repeat("x", 9_000_000))
	dropped, err := s.WriteFile(t.Context(), "shop", strings.NewReader("unused"))
	must(t, err)
	must(t, s.DropUpload(t.Context(), "shop", dropped.ID))
	s.addCommits([]storage.Commit{{RequestID: "refused"}}, []error{errs.New(errs.OutOfSequence, "", "")})
	must(t, os.WriteFile(filepath.Join(s.Files.Data, "new"), []byte("a key"), 0o600))
	must(t, os.Rename(filepath.Join(s.Files.Data, "new"), filepath.Join(s.Files.Data, "certificates")))
	s.stop()
	s.wantLog(latest, "0 3 first second 9000000 large 5")
	s.wantLog(moment, "0 3 first")
	if left, _ := os.ReadDir(s.spool.folder); len(left) > 0 || s.spool.memory.Load() != 0 || s.spool.disk.Load() != 0 {
		t.Errorf("the spool has %v, %d bytes in memory and %d on disk", left, s.spool.memory.Load(), s.spool.disk.Load())
	}
}

func TestFailedUploadIsRetried(t *testing.T) {
	t.Parallel()
	s3 := newS3(t)
	s := newStation(t, s3)
	s3.with(func() { s3.refuse = true })
	s.commit(s, "first")
	if _, end := s.BeginBackup(t.Context()); end() != (Span{}) {
		t.Error("a backup has a log that the bucket lacks")
	}
	if status := s.Status(); status.Since.IsZero() || status.Err == nil || !status.Protected {
		t.Errorf("got %+v, want a protected log that is behind", status)
	}
	s.commit(s, "second")
	s3.with(func() { s3.refuse = false })
	s.sync()
	s.wantLog(latest, "first second")
	if status := s.Status(); !status.Since.IsZero() || status.Err != nil {
		t.Errorf("got %+v, want the log to have caught up", status)
	}
}

func TestDoubtEndsTheStream(t *testing.T) {
	for name, cause := range map[string]func(*station){
		"unknown result": func(s *station) { s.addCommits([]storage.Commit{{}}, []error{errs.New(errs.Unknown, "", "")}) },
		"backlog": func(s *station) {
			s.spool.memory.Add(maxMemory)
			s.commit(s, "too much")
			s.spool.memory.Add(-maxMemory)
		},
		"full disk": func(s *station) {
			s.spool.room = func() (int64, error) { return 0, nil }
			s.commit(s, "too large", "fits", strings.Repeat("x", smallContent+1))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newStation(t, newS3(t))
			s.commit(s, "before")
			cause(s)
			s.commit(s, "after")
			s.sync()
			if name == "full disk" {
				s.wantLog(latest, "before 4") // an upload without its commit changes nothing
			} else {
				s.wantLog(latest, "before")
			}
			if status := s.reconcile(); status.Protected || status.Err == nil {
				t.Errorf("got %+v, want an unprotected station", status)
			}
			old := s.span.Stream
			s.backUp()
			if status := s.Status(); !status.Protected || status.Stream == old {
				t.Errorf("got %+v, want a new stream", status)
			}
		})
	}
}

func TestRestart(t *testing.T) {
	t.Parallel()
	s := newStation(t, newS3(t))
	if status := s.clone().reconcile(); status.Protected || status.Behind != "" {
		t.Errorf("after a crash: got %+v, want the station to wait for a backup", status)
	}
	s.commit(s, "first")
	s.stop()
	restarted, twin := s.clone(), s.clone()
	restarted.commit(restarted, "second")
	if status := restarted.reconcile(); !status.Protected {
		t.Errorf("after a clean stop: got %+v", status)
	}
	if status := twin.reconcile(); status.Protected || status.Behind != s.span.Stream {
		t.Errorf("a copy: got %+v, want it to be behind", status)
	}
	restarted.stop()
	s.wantLog(latest, "first second")
	s.commit(s.Store, "not logged")
	if status := restarted.clone().reconcile(); status.Protected {
		t.Errorf("after a run without the log: got %+v", status)
	}
}

func TestVerifyNoticesALostEnd(t *testing.T) {
	t.Parallel()
	s3 := newS3(t)
	s := newStation(t, s3)
	s.commit(s, "first")
	s.sync()
	must(t, s.Verify(t.Context(), s.span))
	s3.with(func() { delete(s3.objects, logFolder+s.stream.shipped.String()) })
	err := s.Verify(t.Context(), s.span)
	if _, damaged := errors.AsType[*DamageError](err); !damaged || s.Status().Protected {
		t.Errorf("got %v and %+v, want damage that ends the stream", err, s.Status())
	}
}

func TestStopRightAfterARestart(t *testing.T) {
	t.Parallel()
	s := newStation(t, newS3(t))
	for _, name := range []string{"first", "second", "third"} {
		s.commit(s, name)
		s.stop()
		s = s.clone()
	}
	s.wantLog(latest, "first second third")
}

func TestFailedListingDoesNotHideARival(t *testing.T) {
	t.Parallel()
	s3 := newS3(t)
	s := newStation(t, s3)
	stale, patient := s.clone(), s.clone()
	s.commit(s, "later")
	s.sync()
	s3.with(func() { s3.refuse = true })
	if stale.Reconcile(t.Context(), []string{s.span.Stream}, false) == nil {
		t.Error("a backup was allowed without a look at the log")
	}
	testenv.Until(t, "a failing log allows backups", func() bool {
		return patient.Reconcile(t.Context(), []string{s.span.Stream}, false) == nil
	})
	s3.with(func() { s3.refuse = false })
	if status := stale.reconcile(); status.Behind == "" {
		t.Errorf("got %+v, want the copy to be behind", status)
	}
}

// slowLink reaches a fakeS3 without a network, so that it works with a fake clock.
type slowLink struct{ s3 *fakeS3 }

func (l slowLink) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method == http.MethodPut {
		time.Sleep(stallTime * 2 / 3)
	}
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	w := httptest.NewRecorder()
	l.s3.ServeHTTP(w, httptest.NewRequestWithContext(r.Context(), r.Method, r.URL.String(), r.Body))
	return w.Result(), nil
}

func TestStopWaitsWhileUploadsProgress(t *testing.T) {
	// The shared zstd encoder and decoder create channels on first use, which must happen outside the bubble.
	first := newStation(t, newS3(t))
	first.commit(first, "small")
	first.stop()
	first.wantLog(latest, "small")

	synctest.Test(t, func(t *testing.T) {
		s3 := &fakeS3{objects: map[string][]byte{}}
		client, err := minio.New("s3.test", &minio.Options{Region: "test", Transport: slowLink{s3}})
		s3.Bucket = &Bucket{name: "bucket", client: func() (*minio.Client, error) { return client, err }}
		s := newStation(t, s3)
		s.commit(s, "large", strings.Repeat("x", 5_000_000)) // two pieces
		s.stop()
		s.wantLog(latest, "5000000 large")
	})
}
