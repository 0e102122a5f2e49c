//go:build slow || external || browser || soak

package faults_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	storagetsv "github.com/dbbasic/station/plugins/storage-tsv"
	transporthttp "github.com/dbbasic/station/plugins/transport-http"
	"github.com/dbbasic/station/sdk"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/transport"
)

// The faults that a test can inject into a plugin. A call fault affects a single call. A startup fault affects every start.
const (
	faultPanic   = "panic"   // a call panics
	faultCrash   = "crash"   // a call starts a goroutine that panics
	faultHang    = "hang"    // a call blocks and ignores its deadline
	faultStdout  = "babble"  // a call writes garbage to standard output
	faultExit    = "exit"    // the process exits at startup
	faultGarbage = "garbage" // the process writes garbage to standard output at startup
)

var faultsInCalls = []string{faultPanic, faultCrash, faultHang, faultStdout}

// faultFile is the path of the file through which a test injects a fault into a plugin.
type faultFile string

func (f faultFile) writeTemp(fault string) error {
	return os.WriteFile(string(f)+".new", []byte(fault), 0o600)
}

// set injects a fault and clears the markers of the previous one.
func (f faultFile) set(fault string) error {
	for _, name := range []string{f.triggered(), f.released()} {
		if err := os.RemoveAll(name); err != nil {
			return err
		}
	}
	if err := f.writeTemp(fault); err != nil {
		return err
	}
	return os.Rename(string(f)+".new", string(f))
}

// clear removes the fault.
func (f faultFile) clear() error { return os.RemoveAll(string(f)) }

// triggered returns the path of the marker file that a call creates when it triggers the fault.
func (f faultFile) triggered() string { return string(f) + ".taken" }
func (f faultFile) released() string  { return string(f) + ".released" }

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func (f faultFile) current() string {
	text, err := os.ReadFile(string(f))
	if err != nil {
		return ""
	}
	return string(text)
}

// inCall triggers the pending call fault, if any. A faulty plugin invokes inCall on every call.
func (f faultFile) inCall() {
	fault := f.current()
	if !slices.Contains(faultsInCalls, fault) || os.Rename(string(f), f.triggered()) != nil {
		return
	}
	switch fault {
	case faultPanic:
		panic("on purpose")
	case faultCrash:
		go panic("on purpose")
		select {}
	case faultHang:
		for !exists(f.released()) {
			time.Sleep(5 * time.Millisecond)
		}
	case faultStdout:
		writeGarbage()
	}
}

// rawStdout returns file descriptor 1. The os.File is kept forever, because otherwise the garbage collector would close it and
// the next connection would reuse the descriptor.
var rawStdout = sync.OnceValue(func() *os.File { return os.NewFile(1, "stdout") })

// writeGarbage writes garbage to standard output, both directly and through go-plugin's redirection.
func writeGarbage() {
	for _, out := range []*os.File{rawStdout(), os.Stdout} {
		fmt.Fprintln(out, "1|1|unix|/nowhere|grpc")
		fmt.Fprintln(out, strings.Repeat("\x00\xff", 1<<19))
		fmt.Fprint(out, "no trailing newline")
	}
}

// faultyPlugin serves a bundled plugin with fault injection, as a separate program.
func faultyPlugin(name string, f faultFile) {
	switch f.current() {
	case faultExit:
		os.Exit(3)
	case faultGarbage:
		fmt.Println("This is not a plugin handshake.")
	}
	switch name {
	case "storage":
		sdk.Serve(&faultyStorage{storagetsv.New(sdk.Log(), "faulty"), f})
	case "transport":
		sdk.Serve(&faultyTransport{transporthttp.New(sdk.Log(), "faulty"), f})
	}
	fmt.Fprintln(os.Stderr, "unknown plugin", name)
	os.Exit(2)
}

// faultyStorage injects faults into commits.
type faultyStorage struct {
	storage.Storage
	faults faultFile
}

func (s *faultyStorage) Commit(ctx context.Context, commits []storage.Commit) []error {
	s.faults.inCall()
	return s.Storage.Commit(ctx, commits)
}

// faultyTransport injects faults into object calls.
type faultyTransport struct {
	transport.Transport
	faults faultFile
}

func (t *faultyTransport) Serve(ctx context.Context, ln net.Listener, station http.Handler) error {
	return t.Transport.Serve(ctx, ln, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/objects/") {
			t.faults.inCall()
		}
		station.ServeHTTP(w, r)
	}))
}
