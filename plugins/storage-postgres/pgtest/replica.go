package pgtest

import (
	"cmp"
	"fmt"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// Replica starts a streaming replica of s that is removed when the test ends. From then on, s confirms a commit only after the
// replica has stored it. The replica has no synchronous replica of its own, even after Promote. If port is not 0, the replica
// listens on that port.
func (s *Server) Replica(t testing.TB, port int) *Server {
	t.Helper()
	r := s.Copy(t, port, "--write-recovery-conf")
	r.Start(t)

	Exec(t, s.URL("postgres"), `ALTER SYSTEM SET synchronous_standby_names = '*'`, `SELECT pg_reload_conf()`)
	const isSynchronous = `SELECT count(*) > 0 FROM pg_stat_replication WHERE sync_state = 'sync' AND state = 'streaming'`
	testenv.Eventually(t, "the replica is synchronous", func() error {
		if !Query[bool](t, s.URL("postgres"), isSynchronous) {
			return fmt.Errorf("its log is:\n%s", r.Log())
		}
		return nil
	})
	return r
}

// Copy makes a physical copy of s with pg_basebackup and the given flags, but does not start it. See Replica for port.
func (s *Server) Copy(t testing.TB, port int, flags ...string) *Server {
	t.Helper()
	r, err := prepare()
	must(t, err)
	t.Cleanup(r.Close)
	r.Port = cmp.Or(port, r.Port)
	must(t, r.run("pg_basebackup", append(flags, "-d", s.URL("postgres"), "-D", "data", "--checkpoint=fast", "--no-sync")...))
	must(t, r.configure(nil))
	return r
}

// Promote turns a replica into a primary and waits until it accepts writes.
func (s *Server) Promote(t testing.TB) {
	t.Helper()
	must(t, s.run("pg_ctl", "promote", "-D", "data"))
}
