//go:build external

package storagepostgres

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage/kv"
	"github.com/dbbasic/station/sdk/storage/kv/kvtest"
)

// TestConformance runs the kvtest and storagetest suites. The suites identify a database by its data folder, so the test maps each folder
// to a separate PostgreSQL schema.
func TestConformance(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	o := options(nil, "test")
	o.Info.Options = slices.Clone(o.Info.Options) // the suites set no options
	o.Info.Options[0] = plugin.Option{Name: "url", Type: plugin.String, Default: url, Doc: "The test's database."}
	open := o.Open
	o.Open = func(dir string, v plugin.Values) (kv.DB, error) {
		v = maps.Clone(v)
		v["schema"] = fmt.Sprintf("s%.8x", sha256.Sum256([]byte(dir)))
		return open(dir, v)
	}
	kvtest.Run(t, o)
}
