// Package storagepostgres stores a station's data in PostgreSQL. It implements kv.SharedDB, and package kv
// provides the rest. DESIGN.md in this directory explains the design.
package storagepostgres

import (
	"log/slog"
	"regexp"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage/kv"
)

var schema = plugin.Schema{
	{Name: "url", Type: plugin.String, Required: true, Secret: true,
		Doc: "The URL of the database, such as postgres://user:password@db.example.com/shop?sslmode=verify-full. " +
			"The URL contains a password, so prefer the STATION_STORAGE_URL environment variable."},
	{Name: "schema", Type: plugin.String, Default: "station",
		Doc: "The PostgreSQL schema that holds the station's tables. It is created if it does not exist."},
	{Name: "connections", Type: plugin.Integer, Default: "8", Min: 1, Max: 100,
		Doc: "The maximum number of connections for reading. Writing uses separate connections."},
	{Name: "timeout", Type: plugin.Duration, Default: "10s",
		Doc: "The time limit for connecting to the database and for each request to it. The minimum is one second."},
}

// schemaName matches the names that PostgreSQL neither truncates nor folds to lowercase.
var schemaName = regexp.MustCompile(`^[a-z_][a-z0-9_]{0,62}$`)

// checkOptions applies the rules that a plugin.Schema cannot express.
func checkOptions(v plugin.Values) error {
	if name := v.String("schema"); !schemaName.MatchString(name) {
		return errs.New(errs.Invalid, "",
			"The schema option is %q; it must have 1 to 63 characters from a-z, 0-9 and _, and not start with a digit.", name)
	}
	if timeout := v.Duration("timeout"); timeout < time.Second {
		return errs.New(errs.Invalid, "", `The timeout option is %q; it must be at least "1s".`, timeout)
	}
	return nil
}

// New returns the plugin. Call Configure to connect it to the database.
func New(log *slog.Logger, version string) *kv.Store { return kv.New(options(log, version)) }

func options(log *slog.Logger, version string) kv.Options {
	return kv.Options{
		Info:     plugin.Info{Name: "postgres", Version: version, Options: schema, Shared: true},
		External: true,
		Log:      log,
		Open:     func(dir string, v plugin.Values) (kv.DB, error) { return open(dir, v, log) },
	}
}
