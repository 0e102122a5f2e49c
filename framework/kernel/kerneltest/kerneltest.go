// Package kerneltest assembles a kernel for tests that do not need a whole station.
package kerneltest

import (
	"cmp"
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// Start is like New, but closes the kernel when the test ends.
func Start(t testing.TB, o kernel.Options) *kernel.Dispatcher {
	t.Helper()
	d := New(t, o)
	t.Cleanup(func() { Close(t, d) })
	return d
}

// New returns a kernel. Only o.Store is required; the defaults are the station "s1", no log and the default limits.
// If o has no clock, both the clock and the boot number continue from the store.
func New(t testing.TB, o kernel.Options) *kernel.Dispatcher {
	t.Helper()
	o.Station = cmp.Or(o.Station, "s1")
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	o.Limits = cmp.Or(o.Limits, kernel.DefaultLimits())
	if o.Clock == nil {
		boot, err := o.Store.Boot(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		o.Clock, o.Boot = hlc.NewClock(time.Now, boot.High), boot.Number
	}
	return kernel.New(o)
}

// Close closes a kernel, and fails the test if the kernel's work does not finish.
func Close(t testing.TB, d *kernel.Dispatcher) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Patience)
	defer cancel()
	if err := d.Close(ctx); err != nil {
		t.Errorf("closing the kernel: %v", err)
	}
}

// Store is a kernel.Store that is always up.
type Store struct{ *storagetest.Queued }

// Up implements kernel.Store.
func (Store) Up() bool { return true }

// Open returns a station's store in m.
func Open(t *testing.T, m *storagetest.Memory, station id.Station) Store {
	t.Helper()
	return Store{&storagetest.Queued{Storage: m.Open(t, plugin.Config{Station: station, DataDir: "data"})}}
}

// Program is a kernel.Program that records calls, keeps the default history and has no schedules. A fake script embeds the zero value,
// and overrides NewVM.
type Program struct{ Lua *luahost.Program }

// NewVM implements kernel.Program.
func (p Program) NewVM(yield func()) (kernel.VM, error) {
	return p.Lua.NewVM(luahost.DefaultLimits(), yield)
}

// HasSchedules implements kernel.Program.
func (Program) HasSchedules() bool { return false }

// Recorded implements kernel.Program.
func (Program) Recorded() bool { return true }

// History implements kernel.Program.
func (Program) History() *history.Policy { return &history.Policy{} }
