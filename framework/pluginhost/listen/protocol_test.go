package listen

import "testing"

// TestProtocol: 0.0.0.0 is all IPv4 addresses and no other. It is not listened on here,
// since a test opens nothing to other machines.
func TestProtocol(t *testing.T) {
	for text, want := range map[string]string{
		"0.0.0.0:1": "tcp4", "127.0.0.1:1": "tcp4", "[::]:1": "tcp", ":1": "tcp", "[::1]:1": "tcp", "localhost:1": "tcp",
	} {
		if got := (Address{Network: "tcp", Text: text}).protocol(); got != want {
			t.Errorf("%s is listened on with %q, want %q", text, got, want)
		}
	}
}
