package cluster

import (
	"crypto/ed25519"
	"crypto/tls"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/testenv"
)

// listenAs simulates another build: it listens with a station's key and supports only the given protocols.
func listenAs(t *testing.T, key ed25519.PrivateKey, version, at string, protocols ...string) net.Listener {
	t.Helper()
	own, err := certificate(key, version)
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{Certificates: []tls.Certificate{own}, NextProtos: protocols, ClientAuth: tls.RequireAnyClientCert}
	ln, err := tls.Listen("tcp", at, config)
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
			_, _ = io.Copy(io.Discard, conn) // until the other side closes the connection, or the handshake fails
			_ = conn.Close()
		}
	}()
	return ln
}

// TestIncompatibleBuild checks that connecting to an incompatible build fails with an error that names both versions.
func TestIncompatibleBuild(t *testing.T) {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	own, err := certificate(key, "v1")
	if err != nil {
		t.Fatal(err)
	}
	for want, protocols := range map[string][]string{
		"runs version v3, which is incompatible with this station's version v1": {
			protoForward, "cluster/9", protoStream, "join/9", protoIncompatible,
		},
		"runs version v3":         {"station/3", "cluster/4", protoStream, "join/3", protoIncompatible}, // format 3
		"runs an earlier version": {protoForward, "cluster/1", protoStream, "join/1"},                   // reports no version
	} {
		at := listenAs(t, key, "v3", "127.0.0.1:0", protocols...).Addr().String()
		for _, protocol := range []string{protoRPC, protoJoin} {
			_, err := dial(t.Context(), own, at, protocol, nil)
			if errs.From(err).Code != codeIncompatible || !strings.Contains(err.Error(), want) {
				t.Errorf("dial with %s: got %v, want %q", protocol, err, want)
			}
		}
		settings := local(at)
		_, err := Join(t.Context(), t.TempDir()+"/cluster", "station1", "v1", settings, logger(t))
		if !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), want) {
			t.Errorf("Join: got %v, want %q", err, want)
		}
	}
}

// TestIncompatibleMember checks that a station reports both versions when a peer is upgraded to an incompatible build.
func TestIncompatibleMember(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b := a.join()
	testenv.Until(a.t, "both stations are connected", func() bool {
		return b.canForward("station1") && a.canForward("station2") && a.Health().OK
	})
	at := b.port.Addr().String()
	b.stop()
	key, err := readKey(b.folder)
	if err != nil {
		t.Fatal(err)
	}
	updated := listenAs(t, key, "v3", at, protoForward, "cluster/9", protoStream, "join/9", protoIncompatible)
	const both = "runs version v3, which is incompatible with this station's version v1"
	testenv.Until(a.t, "health and log report both versions", func() bool {
		return strings.Contains(a.Health().Problem, both) && a.logged.has(both)
	})
	if a.Excluded() {
		t.Error("Excluded() = true on the leader, want false")
	}
	a.consensus.lead("")
	if !a.Excluded() {
		t.Error("Excluded() = false without a compatible leader, want true")
	}
	a.consensus.lead(a.me.VoterID)

	if err := updated.Close(); err != nil {
		t.Fatal(err)
	}
	b.settings.Listen = at
	b.start()
	testenv.Until(a.t, "the cluster is healthy again", func() bool { return a.Health().OK && a.canForward("station2") })
}

// TestOldFolder checks that a cluster folder from before format 4 is refused.
func TestOldFolder(t *testing.T) {
	folder := t.TempDir()
	if err := os.WriteFile(filepath.Join(folder, identityFile), []byte(`{"station":"a","seat":"a.1"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(folder); err == nil || !strings.Contains(err.Error(), "older format") {
		t.Errorf("Load = %v, want a refusal", err)
	}
}

func TestFolderOfAnotherUser(t *testing.T) {
	if os.Geteuid() == 0 {
		t.Skip("root can read any folder")
	}
	data := filepath.Join(t.TempDir(), "data")
	if err := os.Mkdir(data, 0); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(filepath.Join(data, FolderName)); err == nil || !strings.Contains(err.Error(), "owner") {
		t.Errorf("Load = %v, want advice about the owner", err)
	}
}
