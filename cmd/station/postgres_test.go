//go:build external

package main_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/rogpeppe/go-internal/testscript"

	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
)

// TestScriptsOnPostgres runs every test script that starts a station, using PostgreSQL for storage. A script can mark lines that apply only
// to the default storage with [tsv], or exit early with "[postgres] skip" or "[postgres] stop".
func TestScriptsOnPostgres(t *testing.T) {
	files, err := filepath.Glob("testdata/script/*.txtar")
	if err != nil {
		t.Fatal(err)
	}
	files = slices.DeleteFunc(files, func(file string) bool {
		text, err := os.ReadFile(file)
		return err == nil && !serveLine.Match(text)
	})
	url := pgtest.Database(t)
	runScriptsOn(t, files, scriptStorage{name: "postgres", beforeServe: func(ts *testscript.TestScript, args []string) []string {
		return append(args, "--config", addPostgres(ts, args, url))
	}})
}

var serveLine = regexp.MustCompile(`(?m)^serve\b`)

// addPostgres copies the settings file selected by a serve command's flags, adds a storage block to the copy, and returns the copy's name.
func addPostgres(ts *testscript.TestScript, args []string, url string) string {
	flag := func(name, otherwise string) string {
		if i := slices.Index(args, name); i >= 0 {
			return ts.MkAbs(args[i+1])
		}
		return ts.MkAbs(otherwise)
	}
	original := flag("--config", "station.hcl")
	text, err := os.ReadFile(original)
	if !errors.Is(err, fs.ErrNotExist) {
		ts.Check(err)
	}
	if bytes.HasPrefix(text, []byte(`storage "bolt"`)) { // the script moves its data to another storage
		return original
	}
	schema := schemaOf(ts, flag("--data", "data"))
	releaseLease(ts, url, schema)
	text = fmt.Appendf(text, "\nlease_seconds = 3600\nstorage \"postgres\" {\n  url = %q\n  schema = %q\n}\n", url, schema)
	name, err := filepath.Rel(ts.MkAbs("."), filepath.Join(filepath.Dir(original), ".postgres.hcl"))
	ts.Check(err)
	ts.Check(os.WriteFile(ts.MkAbs(name), text, 0o600))
	return name
}

// releaseLease releases the lease of a station that the test script has killed, so that the next station need not wait for it to expire.
// Scripts can therefore use a long lease, which does not expire by accident on a busy machine. The tests in e2e/standby cover waiting for a
// lease to expire.
func releaseLease(ts *testscript.TestScript, url, schema string) {
	ctx := context.Background()
	conn, err := pgx.Connect(ctx, url)
	ts.Check(err)
	_, err = conn.Exec(ctx, `DO $$ BEGIN
		UPDATE `+schema+`.lease SET holder = '', station = '', duration_ns = 0;
		EXCEPTION WHEN undefined_table THEN NULL;
	END $$`)
	ts.Check(errors.Join(err, conn.Close(ctx)))
}

// schemaOf returns the PostgreSQL schema that takes the place of a data folder. The schema's name is stored in the folder, so a test script
// that removes the folder gets a new, empty schema.
func schemaOf(ts *testscript.TestScript, folder string) string {
	file := filepath.Join(folder, "test-schema")
	if _, err := os.Stat(file); err != nil {
		ts.Check(os.MkdirAll(folder, 0o700))
		ts.Check(os.WriteFile(file, []byte("s"+strings.ToLower(rand.Text())), 0o600))
	}
	return ts.ReadFile(file)
}

// TestScriptWithPostgres tests connecting a station to PostgreSQL.
func TestScriptWithPostgres(t *testing.T) {
	url := pgtest.Database(t)
	runScriptsOn(t, []string{"testdata/external/postgres.txtar"}, scriptStorage{name: "postgres", env: []string{
		"DATABASE=" + url,
		"WITHOUT_PASSWORD=" + strings.Replace(url, ":"+pgtest.Password, "", 1),
		"PASSWORD=" + pgtest.Password,
	}})
}
