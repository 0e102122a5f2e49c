// Package memory provides temporary storage that keeps all of its data in memory.
package memory

import (
	"context"
	"log/slog"

	"github.com/dbbasic/station/sdk/internal/memdb"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/kv"
)

// Open returns empty storage. The caller must close it.
func Open(ctx context.Context) (storage.Storage, error) {
	s := kv.New(kv.Options{
		Open:     func(dir string, _ plugin.Values) (kv.DB, error) { return memdb.New().Open(dir) },
		External: true,
		Log:      slog.New(slog.DiscardHandler),
		End:      func(error) {}, // a failed store must not end the process
	})
	return s, s.Configure(ctx, plugin.Config{Station: "memory", DataDir: "/"})
}
