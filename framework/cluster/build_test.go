package cluster

import (
	"crypto/ed25519"
	"crypto/tls"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

// listenAs listens with a station's key as another build does, which knows some protocols.
func listenAs(t *testing.T, key ed25519.PrivateKey, version, at string, protocols ...string) net.Listener {
	t.Helper()
	own, err := certificate(key, version)
	if err != nil {
		t.Fatal(err)
	}
	ln, err := tls.Listen("tcp", at, &tls.Config{Certificates: []tls.Certificate{own}, NextProtos: protocols, ClientAuth: tls.RequireAnyClientCert})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() }) // a test may have closed it
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			_, _ = io.Copy(io.Discard, conn) // until the other side closes it, or the handshake fails
			_ = conn.Close()
		}
	}()
	return ln
}

// TestOtherBuild: a station that asks in the way of another build learns the version of that.
func TestOtherBuild(t *testing.T) {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	own, err := certificate(key, "v1")
	if err != nil {
		t.Fatal(err)
	}
	for says, protocols := range map[string][]string{
		"runs the version v3, and this one v1": {protoForward, "cluster/9", protoStream, "join/9", protoIncompatible},
		"runs an earlier version":              {protoForward, "cluster/1", protoStream, "join/1"}, // it does not say which
	} {
		at := listenAs(t, key, "v3", "127.0.0.1:0", protocols...).Addr().String()
		for _, protocol := range []string{protoRPC, protoJoin} {
			if _, err := dial(t.Context(), own, at, protocol, nil); errs.From(err).Code != codeIncompatible || !strings.Contains(err.Error(), says) {
				t.Errorf("%s: %v; want %q", protocol, err, says)
			}
		}
		settings := local(at)
		if _, err := Join(t.Context(), t.TempDir()+"/cluster", "station1", "v1", settings, logger(t)); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), says) {
			t.Errorf("a station that joins says %v; want %q", err, says)
		}
	}
}

// TestMemberOfOtherBuild: if one member is updated and the others do not understand it, each says so, with the versions.
func TestMemberOfOtherBuild(t *testing.T) {
	t.Parallel()
	a := found(t)
	b := a.join()
	a.until("they take part", func() bool { return b.passes("station1") && a.passes("station2") && a.Health().OK })
	at := b.port.Addr().String()
	b.stop()
	key, err := readKey(b.folder)
	if err != nil {
		t.Fatal(err)
	}
	updated := listenAs(t, key, "v3", at, protoForward, "cluster/9", protoStream, "join/9", protoIncompatible)
	const both = "runs the version v3, and this one v1"
	a.until("it names the versions, and so does its log", func() bool { return strings.Contains(a.Health().Problem, both) && a.logged.has(both) })
	if a.Excluded() {
		t.Error("it takes itself for the odd one though it leads")
	}
	a.ballot.lead("")
	if !a.Excluded() {
		t.Error("without a leader that it understands it says that it takes part")
	}
	a.ballot.lead(a.me.VoterID)

	if err := updated.Close(); err != nil {
		t.Fatal(err)
	}
	b.settings.Listen = at
	b.start()
	a.until("all is well once both run the same build", func() bool { return a.Health().OK && a.passes("station2") })
}
