package kv_test

import (
	"log/slog"
	"testing"

	"github.com/dbbasic/station/sdk/internal/memdb"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage/kv"
)

// options returns the options for a store on an in-memory disk.
func options(t testing.TB, m *memdb.Disk) kv.Options {
	return kv.Options{
		Info: plugin.Info{Name: "memory", Version: "1"},
		Log:  slog.New(slog.NewTextHandler(t.Output(), nil)),
		Open: func(dir string, _ plugin.Values) (kv.DB, error) { return m.Open(dir) },
		End:  func(err error) { t.Errorf("End was called unexpectedly: %v", err) },
	}
}
