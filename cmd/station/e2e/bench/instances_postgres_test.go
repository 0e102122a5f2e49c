//go:build (slow && external) || soak

package bench_test

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	storagepostgres "github.com/dbbasic/station/plugins/storage-postgres"
	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// remindingCart gives every instance a due time. Its job shows in the index, so a test can wait for the job without waking the instance.
const remindingCart = cartScript + `
object.instances.expire = 30 * 86400
object.instances.index = 'reminded'
function PUT() schedule.after(0, 'remind') end
function remind() state.incr('reminded') end`

// TestManyInstancesOnPostgres checks that idle instances slow down neither a startup nor a save, and use no memory.
func TestManyInstancesOnPostgres(t *testing.T) {
	server := pgtest.New(t)
	few := seedCarts(t, server.Database(t), testenv.Size(10, 1000))
	many := seedCarts(t, server.Database(t), testenv.Size(2000, 1_000_000))
	compareCarts(t, "from a start to the first due job (ms)", few, many, testenv.Size(1, 9), func(s *carts, turn int) float64 {
		s.launch(t, "--no-jobs")
		s.Fetch("PUT", "/objects/cart:9", nil, http.StatusNoContent)
		s.Shutdown()
		start := time.Now()
		s.launch(t)
		defer s.Shutdown()
		testenv.Until(t, "the job has run", func() bool {
			return strings.Contains(string(s.Fetch("GET", "/api/objects/cart/state", nil, http.StatusOK)), fmt.Sprint(`"9":`, turn+1))
		})
		return time.Since(start).Seconds() * 1000
	})
	few.launch(t)
	many.launch(t)
	time.Sleep(testenv.Size(0, 30*time.Second)) // the memory must include what the background work after a startup needs
	compareCarts(t, "idle memory (MiB)", few, many, 1, func(s *carts, _ int) (sum float64) {
		for _, pid := range s.PIDs() {
			sum += float64(stationtest.ResidentBytes(pid)) / (1 << 20)
		}
		return sum
	})
	compareSaves(t, few, many, remindingCart)
	few.Shutdown()
	many.Shutdown()
}

// seedCarts returns a stopped station with n instances. A call creates the first one, and the others are copied from it in storage.
func seedCarts(t *testing.T, url string, n int) *carts {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s := launchCarts(t, 0, stationtest.PostgresFlags(t, url)...)
	s.save(remindingCart)
	testenv.Until(t, "the options are applied", func() bool { return !s.status().Updating })
	s.write(0)
	s.Shutdown()

	ctx, store := t.Context(), storagepostgres.New(slog.New(slog.DiscardHandler), "test")
	options := map[string]string{"url": url, "timeout": "5m"}
	must(store.Configure(ctx, plugin.Config{Station: "seed", DataDir: t.TempDir(), Options: options}))
	must(storagetest.TakeLease(ctx, store))
	first, err := store.Load(ctx, "cart:0")
	must(err)
	c := storage.Commit{
		Incarnation: 1, Sequence: 1, Position: first.Position, Stamp: first.State[0].Stamp, State: first.State, Due: first.Due,
	}
	var batch []storage.Commit
	for i := 1; i < n; i++ {
		c.Object = id.Object(fmt.Sprint("cart:", i))
		batch = append(batch, c)
		if len(batch) == 1000 || i == n-1 {
			must(errors.Join(store.Commit(ctx, batch)...))
			batch = nil
		}
	}
	if count, err := store.Instances(ctx, "cart"); count != int64(n) {
		t.Fatalf("seeded %d instances, want %d: %v", count, n, err)
	}
	must(errors.Join(store.Release(ctx), store.Close(ctx)))
	return s
}
