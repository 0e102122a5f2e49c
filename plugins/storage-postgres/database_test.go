//go:build external

package storagepostgres

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage/kv"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// shortTimeout is for tests that wait for the timeout to expire. It is still long enough for the other requests to succeed on a heavily
// loaded machine.
const shortTimeout = "8s"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func sharedServer(t *testing.T) *pgtest.Server {
	t.Helper()
	s, err := pgtest.Shared()
	must(t, err)
	return s
}

// unleased opens a database without acquiring the lease. The database stays open until the test ends. The options are name-value pairs.
func unleased(t *testing.T, url string, options ...string) kv.SharedDB {
	t.Helper()
	db, err := open(t.TempDir(), values(t, url, options...), nil)
	must(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return db
}

// connect is like unleased, but also takes the lease.
func connect(t *testing.T, url string, options ...string) kv.SharedDB {
	t.Helper()
	db := unleased(t, url, options...)
	must(t, storagetest.TakeLease(t.Context(), db))
	return db
}

func put(db kv.DB, key, value string) error {
	return db.Update(func(w kv.Writer) error { return w.Put([]byte(key), []byte(value)) })
}

// stored reads a key's value directly, bypassing the plugin. It returns "" if the key does not exist.
func stored(t *testing.T, url, key string) string {
	t.Helper()
	return string(pgtest.Query[[]byte](t, url, `SELECT (SELECT value FROM station.kv WHERE key = $1)`, []byte(key)))
}

func wantStored(t *testing.T, url, key, want string) {
	t.Helper()
	if got := stored(t, url, key); got != want {
		t.Fatalf("%s = %q, want %q", key, got, want)
	}
}

// as returns url with its user name and password replaced by login.
func as(url, login string) string {
	return strings.Replace(url, pgtest.User+":"+pgtest.Password, login, 1)
}

// newRole creates an unprivileged role with the password "hush".
func newRole(t *testing.T, url string) string {
	t.Helper()
	role := "hush" + strings.ToLower(rand.Text())
	pgtest.Exec(t, url, `CREATE ROLE `+role+` LOGIN PASSWORD 'hush'`)
	return role
}

// alter changes a setting for the database's new sessions.
func alter(t *testing.T, url, setting string) {
	t.Helper()
	pgtest.Exec(t, url, `ALTER DATABASE `+pgtest.Query[string](t, url, `SELECT current_database()`)+` SET `+setting)
}

// onWrite runs a PL/pgSQL statement for each written row: during the write, or during COMMIT if deferred is set.
func onWrite(t *testing.T, url string, deferred bool, statement string) {
	t.Helper()
	when := ""
	if deferred {
		when = "INITIALLY DEFERRED"
	}
	pgtest.Exec(t, url,
		`CREATE FUNCTION on_write() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN `+statement+`; RETURN NEW; END $$`,
		`CREATE CONSTRAINT TRIGGER on_write AFTER INSERT ON station.kv `+when+` FOR EACH ROW EXECUTE FUNCTION on_write()`)
}

func TestConnectionErrors(t *testing.T) {
	t.Parallel()
	s := sharedServer(t)
	url, readOnly := s.Database(t), s.Database(t)
	alter(t, readOnly, "default_transaction_read_only = on")
	role := newRole(t, url)
	for _, c := range []struct {
		name, url, want string
		kind            errs.Kind
	}{
		{"password", as(url, role+":hush2"), "rejected the user name or password", errs.Invalid},
		{"database", s.URL("hush"), "database in the URL does not exist", errs.Invalid},
		{"privilege", as(url, role+":hush"), "lacks a privilege", errs.Invalid},
		{"read-only", readOnly + "&target_session_attrs=any", "is read-only", errs.Unavailable},
		{"parameter", url + "&hush=hush", "does not recognize a parameter", errs.Invalid},
		{"value", url + "&statement_timeout=hush", "rejected the value of a parameter", errs.Invalid},
		{"no TLS", strings.Replace(url, "disable", "require", 1), "refused TLS", errs.Unavailable},
		{"no server", "postgres://hush:hush@127.0.0.1:1/hush", "connection refused", errs.Unavailable},
	} {
		t.Run(c.name, func(t *testing.T) {
			wantError(t, storagetest.TakeLease(t.Context(), unleased(t, c.url)), c.kind, c.want)
		})
	}
	wantError(t, storagetest.TakeLease(t.Context(), unleased(t, url, "schema", "pg_shop")), errs.Invalid, "pg_shop")
}

func TestURLWithNewline(t *testing.T) {
	t.Parallel()
	connect(t, pgtest.Database(t)+"\n")
}

func TestMessagesInOtherEncoding(t *testing.T) {
	t.Parallel()
	s := sharedServer(t)
	name := "latin" + strings.ToLower(rand.Text())
	pgtest.Exec(t, s.Database(t), `CREATE DATABASE `+name+` ENCODING LATIN1 LOCALE 'C' TEMPLATE template0`)
	db := connect(t, s.URL(name))
	onWrite(t, s.URL(name), false, `RAISE 'ung%ltig', chr(252)`)
	wantError(t, put(db, "a", "1"), errs.Unavailable, "ungültig")
}

func TestRoleThatOwnsOnlyItsSchema(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	role := newRole(t, url)
	pgtest.Exec(t, url, `CREATE SCHEMA shop AUTHORIZATION `+role)
	must(t, put(connect(t, as(url, role+":hush"), "schema", "shop"), "a", "1"))
	if got := pgtest.Query[int](t, url, `SELECT count(*) FROM shop.kv`); got != 1 {
		t.Errorf("shop.kv has %d rows, want 1", got)
	}
}

func TestPasswordFile(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "pgpass")
	must(t, os.WriteFile(file, []byte("*:*:*:*:"+pgtest.Password+"\n"), 0o600))
	must(t, put(connect(t, as(pgtest.Database(t), pgtest.User)+"&passfile="+file), "a", "1"))
}

func TestTLS(t *testing.T) {
	t.Parallel()
	public, private, err := ed25519.GenerateKey(nil)
	must(t, err)
	template := &x509.Certificate{DNSNames: []string{"localhost"}, NotAfter: time.Now().Add(time.Hour)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	must(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	must(t, err)
	s := pgtest.New(t, "fsync = off")
	must(t, s.WriteFile("data/server.crt", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})))
	must(t, s.WriteFile("data/server.key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
	pgtest.Exec(t, s.URL("postgres"), `ALTER SYSTEM SET ssl = on`)
	s.Stop(t)
	s.Start(t)

	byAddress := strings.Replace(s.URL("postgres"), "disable", "verify-full&channel_binding=disable", 1)
	byName := strings.Replace(byAddress, "127.0.0.1", "localhost", 1)
	trust := "&sslrootcert=" + filepath.Join(s.Dir, "data/server.crt")
	for _, url := range []string{byName, byAddress + trust} {
		_, err = unleased(t, url).Roster(t.Context())
		wantError(t, err, errs.Invalid, "TLS certificate")
	}
	must(t, put(connect(t, byName+trust), "a", "1"))
}

// TestSeveralHosts uses a URL that lists an unresponsive host, a read-only server and the primary. It then swaps the roles of the two
// servers.
func TestSeveralHosts(t *testing.T) {
	t.Parallel()
	first, second := pgtest.New(t, "fsync = off"), pgtest.New(t, "fsync = off")
	setReadOnly := func(s *pgtest.Server, value string) {
		url := s.URL("postgres")
		pgtest.Exec(t, url, `ALTER SYSTEM SET default_transaction_read_only = `+value, `SELECT pg_reload_conf()`)
		testenv.Until(t, "the setting applies", func() bool { return pgtest.Query[string](t, url, `SHOW transaction_read_only`) == value })
	}
	must(t, connect(t, first.URL("postgres")).Close()) // creates the tables
	setReadOnly(first, "on")
	silent := pgtest.NewProxy(t, first)
	silent.Drop(true, true)
	hosts := silent.Address() + "," + first.Address() + "," + second.Address()
	db := connect(t, strings.Replace(first.URL("postgres"), first.Address(), hosts, 1))
	must(t, put(db, "a", "1"))
	wantStored(t, second.URL("postgres"), "a", "1")

	setReadOnly(second, "on")
	setReadOnly(first, "off")
	wantError(t, put(db, "a", "2"), errs.Unavailable, "is read-only")
	wantError(t, put(db, "a", "2"), errs.Fenced, "earlier state") // the servers do not replicate
	must(t, storagetest.TakeLease(t.Context(), db))
	must(t, put(db, "a", "3"))
	wantStored(t, first.URL("postgres"), "a", "3")
}

func TestSynchronousCommit(t *testing.T) {
	t.Parallel()
	for configured, want := range map[string]string{"off": "on", "local": "on", "remote_write": "on", "remote_apply": "remote_apply"} {
		url := pgtest.Database(t)
		alter(t, url, "synchronous_commit = "+configured)
		db := connect(t, url)
		onWrite(t, url, true, `RAISE 'level %.', current_setting('synchronous_commit')`)
		wantError(t, put(db, "a", "1"), errs.Unknown, "level "+want+".")
	}
}

func TestCanceledWaitForReplica(t *testing.T) {
	t.Parallel()
	s := pgtest.New(t, "fsync = off", "client_min_messages = error")
	url := s.URL("postgres")
	db := connect(t, url, "timeout", "5m")
	pgtest.Exec(t, url, `ALTER SYSTEM SET synchronous_standby_names = 'absent'`, `SELECT pg_reload_conf()`)
	var err error
	testenv.Until(t, "a commit waits for the replica", func() bool {
		result := make(chan error, 1)
		go func() { result <- put(db, "a", "1") }()
		for len(result) == 0 {
			pgtest.Exec(t, url, `SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'`)
		}
		err = <-result
		return strings.Contains(s.Log(), "canceling wait")
	})
	wantError(t, err, errs.Unknown, "canceling wait for synchronous replication")
}

func TestWarningBeforeCommitIsHarmless(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	db := connect(t, url)
	onWrite(t, url, false, `RAISE WARNING 'database must be vacuumed'`)
	must(t, put(db, "a", "1"))
}

func TestServerErrors(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		condition string
		atCommit  bool
		kind      errs.Kind
		message   string
	}{
		{"disk_full", false, errs.Unavailable, "PostgreSQL server's disk is full"},
		{"deadlock_detected", false, errs.Unavailable, "40P01"},
		{"serialization_failure", true, errs.Unavailable, "40001"},
		{"connection_failure", false, errs.Unknown, "08006"},
		{"io_error", true, errs.Unknown, "58030"},
	} {
		t.Run(c.condition, func(t *testing.T) {
			url := pgtest.Database(t)
			db := connect(t, url)
			onWrite(t, url, c.atCommit, `IF NEW.key = 'bad' THEN RAISE `+c.condition+`; END IF`)
			wantError(t, put(db, "bad", "1"), c.kind, c.message)
			must(t, put(db, "good", "1"))
			wantStored(t, url, "bad", "")
		})
	}
}

func TestLockedTable(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	db := connect(t, url, "timeout", shortTimeout)
	must(t, put(db, "a", "1"))
	other, err := pgx.Connect(t.Context(), url)
	must(t, err)
	_, err = other.Exec(t.Context(), `BEGIN; LOCK station.kv`)
	must(t, err)
	wantError(t, put(db, "a", "2"), errs.Unavailable, "has locked")
	must(t, other.Close(t.Context()))
	wantStored(t, url, "a", "1")
}

func TestSilentNetwork(t *testing.T) {
	t.Parallel()
	a := []byte("a")
	for _, c := range []struct {
		name   string
		run    func(db kv.DB, p *pgtest.Proxy) error
		kind   errs.Kind
		stored string
	}{
		{"read", func(db kv.DB, p *pgtest.Proxy) error {
			p.Drop(true, true)
			return db.View(func(kv.Reader) error { return nil })
		}, errs.Unavailable, "1"},
		{"before the commit", func(db kv.DB, p *pgtest.Proxy) error {
			return db.Update(func(w kv.Writer) error {
				p.Drop(true, true)
				_, _ = w.Get(a) // a transaction must fail even if the caller ignores an error
				return w.Put(a, []byte("2"))
			})
		}, errs.Unavailable, "1"},
		{"after the commit", func(db kv.DB, p *pgtest.Proxy) error {
			return db.Update(func(w kv.Writer) error {
				p.Drop(false, true)
				return w.Put(a, []byte("2"))
			})
		}, errs.Unknown, "2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := sharedServer(t)
			url, p := s.Database(t), pgtest.NewProxy(t, s)
			db := connect(t, p.Redirect(url), "timeout", shortTimeout)
			must(t, put(db, "a", "1"))
			wantError(t, c.run(db, p), c.kind, "did not respond in time")
			p.Drop(false, false)
			must(t, put(db, "b", "1"))
			wantStored(t, url, "a", c.stored)
		})
	}
}

func TestConnectionsAreBounded(t *testing.T) {
	t.Parallel()
	db := connect(t, pgtest.Database(t), "connections", "1", "timeout", shortTimeout)
	must(t, db.View(func(kv.Reader) error {
		wantError(t, db.View(func(kv.Reader) error { return nil }), errs.Unavailable, "in time")
		return put(db, "a", "1")
	}))
}

// TestPlansUseTheIndex checks that every statement's query plan uses the index. It plans the statements while the table is empty, which is
// when a sequential scan looks cheapest.
func TestPlansUseTheIndex(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	db := connect(t, url)
	pgtest.Exec(t, url, `VACUUM ANALYZE station.kv`)
	must(t, db.Update(func(w kv.Writer) error {
		tx := w.(*transaction)
		scans := func() (n int) {
			tx.batch.Queue(`SELECT seq_scan FROM pg_stat_xact_user_tables WHERE relname = 'kv'`).
				QueryRow(func(row pgx.Row) error { return row.Scan(&n) })
			must(t, tx.send())
			return n
		}
		before := scans()
		all := func(_, _ []byte) bool { return true }
		a, b := []byte("a"), []byte("b")
		_, err := w.Get(a)
		err = errors.Join(err, tx.Prefetch([][]byte{a, b}), w.Delete(a), w.Range(a, b, false, all), w.Range(a, b, true, all))
		if n := scans() - before; n != 0 {
			t.Errorf("got %d sequential scans, want none", n)
		}
		return err
	}))
}

func TestPrefetchSeesWrites(t *testing.T) {
	t.Parallel()
	db := connect(t, pgtest.Database(t))
	must(t, errors.Join(put(db, "kept", "1"), put(db, "changed", "1"), put(db, "deleted", "1")))
	must(t, db.Update(func(w kv.Writer) error {
		want := map[string]string{"kept": "1", "changed": "2", "deleted": "", "early": "2", "absent": ""}
		var keys [][]byte
		for key := range want {
			keys = append(keys, []byte(key))
		}
		must(t, errors.Join(
			w.Put([]byte("early"), []byte("2")),
			w.(kv.Prefetcher).Prefetch(keys),
			w.Put([]byte("changed"), []byte("2")),
			w.Delete([]byte("deleted")),
			w.Range([]byte("a"), []byte("b"), false, nil), // sends the writes
		))
		for key, value := range want {
			if got, err := w.Get([]byte(key)); string(got) != value || err != nil {
				t.Errorf("Get(%s) = %q, %v; want %q", key, got, err, value)
			}
		}
		return nil
	}))
}

// TestRangeOfLargeValues reads a range whose pages are cut short by the size limit.
func TestRangeOfLargeValues(t *testing.T) {
	t.Parallel()
	db := connect(t, pgtest.Database(t))
	for i, size := range []int{1, 2 * pageBytes, pageBytes / 2, pageBytes / 2, 1, pageBytes, 1} {
		must(t, put(db, fmt.Sprint(i), strings.Repeat("v", size)))
	}
	must(t, db.View(func(r kv.Reader) error {
		if page, more, err := r.(*transaction).page([]byte("0"), []byte("9"), false, 100); len(page) != 2 || !more {
			t.Errorf("the first page has %d rows (more: %v, error: %v), want 2", len(page), more, err)
		}
		for down, want := range map[bool]string{false: "0123456", true: "6543210"} {
			got := ""
			must(t, r.Range([]byte("0"), []byte("9"), down, func(key, _ []byte) bool {
				got += string(key)
				return true
			}))
			if got != want {
				t.Errorf("got the keys %s, want %s", got, want)
			}
		}
		return nil
	}))
}
