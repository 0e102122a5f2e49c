//go:build external

package storagepostgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/kv"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

func openStore(t *testing.T, url string) *kv.Store {
	t.Helper()
	s := New(slog.New(slog.NewTextHandler(t.Output(), nil)), "test")
	t.Cleanup(func() { _ = s.Close(context.Background()) })
	must(t, s.Configure(t.Context(), plugin.Config{Station: "station1", DataDir: t.TempDir(), Options: map[string]string{"url": url}}))
	must(t, storagetest.TakeLease(t.Context(), s))
	return s
}

// commitTo returns a commit that sets one key.
func commitTo(object id.Object, sequence uint64) storage.Commit {
	stamp := hlc.Stamp{Time: hlc.At(time.Now()), Station: "station1"}
	return storage.Commit{
		Object: object, Incarnation: 1, Sequence: sequence, Stamp: stamp,
		State: []storage.StateChange{{Key: "count", Value: fmt.Append(nil, sequence), Stamp: stamp}},
	}
}

// TestRoundTrips counts the round trips needed to commit to 50 objects and change 50 files in one of them.
func TestRoundTrips(t *testing.T) {
	t.Parallel()
	server := sharedServer(t)
	proxy := pgtest.NewProxy(t, server)
	s := openStore(t, proxy.Redirect(server.Database(t)))
	sequence := uint64(0)
	// Retry until a batch has the expected count. The first batch needs extra round trips to prepare statements, and background work can
	// add round trips to any batch.
	testenv.Until(t, "a batch takes three round trips", func() bool {
		sequence++
		var commits []storage.Commit
		for i := range 50 {
			commits = append(commits, commitTo(id.Object(fmt.Sprint("object", i)), sequence))
			tombstone := storage.File{Name: fmt.Sprint("file", i), Time: time.Now(), Stamp: commits[0].Stamp, Deleted: true}
			commits[0].Files = append(commits[0].Files, storage.FileChange{File: tombstone})
		}
		before := proxy.RoundTrips()
		must(t, errors.Join(s.Commit(t.Context(), commits)...))
		return proxy.RoundTrips()-before <= 3
	})
}

func TestPgBouncer(t *testing.T) {
	t.Parallel()
	server := sharedServer(t)
	url := strings.Replace(server.Database(t), server.Address(), server.PgBouncer(t, 1), 1)
	s := openStore(t, url+"&default_query_exec_mode=cache_describe")
	var wg sync.WaitGroup
	for _, object := range []id.Object{"a", "b", "c", "d"} {
		wg.Go(func() {
			for n := range uint64(20) {
				err := s.Commit(t.Context(), []storage.Commit{commitTo(object, n+1)})[0]
				list, readErr := s.Objects(t.Context(), storage.ObjectsQuery{Prefix: string(object), Limit: 1})
				if err != nil || readErr != nil || len(list) != 1 || list[0].Sequence != n+1 {
					t.Errorf("commit %d to %s: %v; then read %v, %v", n+1, object, err, list, readErr)
					return
				}
			}
		})
	}
	wg.Wait()

	// Without default_query_exec_mode, the second client collides with the first client's prepared statements, unless PgBouncer tracks
	// them.
	_, _ = unleased(t, url, "schema", "other").Roster(t.Context()) // prepares the statements
	if _, err := unleased(t, url, "schema", "other").Roster(t.Context()); err != nil {
		wantError(t, err, errs.Unavailable, "Add default_query_exec_mode=cache_describe")
	}
}

// TestOlderFormat checks that a database in an older format is refused before the lease is taken from its holder.
func TestOlderFormat(t *testing.T) {
	t.Parallel()
	url := sharedServer(t).Database(t)
	holder := connect(t, url)
	must(t, holder.Update(func(w kv.Writer) error { return w.Put([]byte("mformat"), []byte("4")) }))
	s := New(slog.New(slog.DiscardHandler), "test")
	t.Cleanup(func() { _ = s.Close(context.Background()) })
	must(t, s.Configure(t.Context(), plugin.Config{Station: "station2", DataDir: t.TempDir(), Options: map[string]string{"url": url}}))
	if err := storagetest.TakeLease(t.Context(), s); !errs.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "station backup") {
		t.Errorf("got %v, want errs.Invalid with advice to move the data by backup", err)
	}
	must(t, holder.Renew(t.Context()))
}
