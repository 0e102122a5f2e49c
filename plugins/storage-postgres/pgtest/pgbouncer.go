package pgtest

import (
	"errors"
	"fmt"
	"net"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// PgBouncer runs PgBouncer in transaction mode with the given number of server connections, and returns its address.
func (s *Server) PgBouncer(t testing.TB, connections int) string {
	t.Helper()
	port, err := testenv.FreePort()
	must(t, err)
	address := fmt.Sprint("127.0.0.1:", port)
	must(t, s.WriteFile("users.txt", fmt.Appendf(nil, "%q %q\n", User, Password)))
	must(t, s.WriteFile("pgbouncer.ini", fmt.Appendf(nil, `[databases]
* = host=127.0.0.1 port=%d
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
auth_type = scram-sha-256
auth_file = users.txt
pool_mode = transaction
default_pool_size = %d
`, s.Port, port, connections)))
	// The shell stops PgBouncer when the shell's standard input closes, which happens even if the test binary is killed.
	cmd := s.Command("/bin/sh", "-c", `"$0" pgbouncer.ini & read -r _; kill -KILL $!`, testenv.Program(t, "pgbouncer"))
	cmd.Stderr = t.Output()
	input, err := cmd.StdinPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { must(t, errors.Join(input.Close(), cmd.Wait())) })
	testenv.Eventually(t, "PgBouncer listens", func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return address
}
