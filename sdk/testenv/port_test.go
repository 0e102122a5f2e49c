package testenv

import (
	"fmt"
	"net"
	"runtime"
	"testing"
)

// TestFreePortIsClaimed checks that a port cannot be chosen again while its server is not listening. The system enforces the claim, so the
// same holds for other processes.
func TestFreePortIsClaimed(t *testing.T) {
	port, err := FreePort()
	if err != nil {
		t.Fatal(err)
	}
	runtime.GC() // would close an unreferenced socket
	if claimPort(port) == nil {
		t.Errorf("port %d was claimed twice", port)
	}
	l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
	if err != nil {
		t.Fatalf("a server cannot use the port: %v", err)
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
}
