package listen

import "testing"

// TestProtocol checks that 0.0.0.0 means IPv4 only. It does not listen, because tests must not open ports to other machines.
func TestProtocol(t *testing.T) {
	for text, want := range map[string]string{
		"0.0.0.0:1": "tcp4", "127.0.0.1:1": "tcp4", "[::]:1": "tcp", ":1": "tcp", "[::1]:1": "tcp", "localhost:1": "tcp",
	} {
		if got := (Address{Network: "tcp", Text: text}).protocol(); got != want {
			t.Errorf("protocol of %s = %q, want %q", text, got, want)
		}
	}
}
