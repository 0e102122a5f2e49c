//go:build slow || soak

package faults_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

var faultRounds = testenv.Size(1, 50) // repetitions of each fault

// fault is a plugin failure that is injected under load. Its run function returns the time at which the process was killed or the fault
// ended.
type fault struct {
	name  string
	fresh bool // each round needs a station whose plugins have never failed to start
	pin   bool
	run   func(b *faultyStation) time.Time
}

var faults = []fault{
	{name: "kill -9", run: killed},
	{name: "SIGSTOP", run: stopped},
	{name: "panic in a handler", run: func(b *faultyStation) time.Time { return survived(b, faultPanic) }},
	{name: "panic in a goroutine", run: crashed},
	{name: "garbage on stdout", run: func(b *faultyStation) time.Time { return survived(b, faultStdout) }},
	{name: "garbage at start", fresh: true, run: func(b *faultyStation) time.Time { return doesNotStart(b, faultGarbage) }},
	{name: "exit at start", fresh: true, run: func(b *faultyStation) time.Time { return doesNotStart(b, faultExit) }},
	{name: "wrong checksum", fresh: true, pin: true, run: changed},
	{name: "hang inside a call", run: hung},
}

// TestFaults injects each fault into each plugin. The station must recover within 2 seconds, no call may outlast its deadline, no
// acknowledged count may be lost or duplicated, and no process may be left behind.
func TestFaults(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"storage", "transport"} {
		for _, f := range faults {
			t.Run(kind+"/"+f.name, func(t *testing.T) {
				t.Parallel()
				b := newFaultyStation(t, kind, f.pin)
				b.start()
				for b.round = range faultRounds {
					if f.fresh && b.round > 0 {
						b.restart()
					} else if !f.fresh {
						b.awaitSteady()
					}
					stop := b.count()
					since := f.run(b)
					b.awaitRecovery(since)
					stop()
					stationtest.Within(t, "the slowest call", b.slowestCall(), callLimit(kind, f.name))
					b.awaitNoOrphans(b.pluginPIDs())
				}
				b.check()
			})
		}
	}
}

// callLimit returns how long a call may take: 5 seconds until its deadline, 1 second to store its log entry, and some slack. A frozen
// transport plugin adds 6 seconds, which is how long the station takes to kill the plugin.
func callLimit(kind, fault string) time.Duration {
	limit := 8 * time.Second
	if kind == "transport" && fault == "SIGSTOP" {
		limit += 6 * time.Second
	}
	return limit
}

func killed(b *faultyStation) time.Time {
	pid := b.victim()
	at := time.Now()
	b.signal(pid, syscall.SIGKILL)
	testenv.Until(b.t, "the plugin is gone", func() bool { return gone(pid) })
	if b.kind == "transport" { // a client that connects during the outage waits, and is then served
		a := stationtest.Get(b.t.Context(), stationtest.OneShotClient(), b.URL+stationtest.HelloPath)
		if a.Status != http.StatusOK {
			b.t.Errorf("a client of a dead transport got %d %s", a.Status, a.Body)
		}
	}
	return at
}

func stopped(b *faultyStation) time.Time {
	pid := b.victim()
	b.signal(pid, syscall.SIGSTOP)
	took := testenv.Until(b.t, "the frozen plugin is killed", func() bool { return gone(pid) })
	at := time.Now()
	stationtest.Within(b.t, "from freeze to kill", took, 7*time.Second)
	testenv.Until(b.t, "the station reports the reason", func() bool {
		return strings.Contains(b.plugins()[b.kind].LastProblem, "no response within 5s")
	})
	return at
}

// crashed makes a plugin panic, and checks that the station logs the stack trace.
func crashed(b *faultyStation) time.Time {
	pid := b.victim()
	b.set(faultCrash)
	testenv.Until(b.t, "the plugin is gone", func() bool { return gone(pid) })
	at := time.Now()
	testenv.Until(b.t, "the log has the panic and its stack", func() bool {
		text := b.Logs.String()
		return strings.Contains(text, "panic: on purpose") && strings.Contains(text, "faulty_test.go")
	})
	return at
}

// survived injects a fault that may fail one call, but must not restart the plugin.
func survived(b *faultyStation, fault string) time.Time {
	pid := b.victim()
	b.set(fault)
	testenv.Until(b.t, "a call triggers the fault", func() bool { return exists(b.faults.triggered()) })
	at := time.Now()
	b.awaitRecovery(at)
	if now := b.victim(); now != pid {
		b.t.Errorf("process %d was replaced by %d", pid, now)
	}
	return at
}

// doesNotStart kills a plugin and makes at least one attempt to restart it fail.
func doesNotStart(b *faultyStation, fault string) time.Time {
	b.set(fault)
	at := killedUntil(b, "plugin failed to start")
	if err := b.faults.clear(); err != nil {
		b.t.Fatal(err)
	}
	return at
}

// killedUntil kills the plugin and waits for a new occurrence of message in the station's log.
func killedUntil(b *faultyStation, message string) time.Time {
	before := strings.Count(b.Logs.String(), message)
	at := time.Now()
	b.signal(b.victim(), syscall.SIGKILL)
	testenv.Until(b.t, "the log contains "+message, func() bool { return strings.Count(b.Logs.String(), message) > before })
	return at
}

// changed replaces the executable of a running plugin and kills the plugin. The replacement must not run, and the plugin must recover
// once the original is restored.
func changed(b *faultyStation) time.Time {
	right, err := os.ReadFile(b.program)
	if err != nil {
		b.t.Fatal(err)
	}
	ran := filepath.Join(b.dir, "ran")
	b.replace([]byte("#!/bin/sh\ntouch '" + ran + "'\n"))
	at := killedUntil(b, "but the settings file specifies")
	b.replace(right)
	if exists(ran) {
		b.t.Error("the wrong program was run")
	}
	return at
}

// hung makes one call hang. Other calls must get timely responses, and the plugin must not be restarted, because it still responds to
// pings. Successive rounds end the hang by either killing the plugin or releasing the call.
func hung(b *faultyStation) time.Time {
	pid, refused := b.victim(), b.refusals()
	b.set(faultHang)
	testenv.Until(b.t, "a call hangs", func() bool { return exists(b.faults.triggered()) })
	if b.kind == "storage" { // every commit waits behind the one that hangs
		testenv.Until(b.t, "writes are rejected", func() bool { return b.refusals() > refused })
	}
	for range 10 {
		a := stationtest.Get(b.t.Context(), stationtest.OneShotClient(), b.URL+stationtest.Uncached(stationtest.HelloPath))
		if a.Status != http.StatusOK {
			b.t.Errorf("hello while another call hangs: %d %s", a.Status, a.Body)
		}
	}
	if now := b.victim(); now != pid {
		b.t.Errorf("the hung process %d was replaced by %d", pid, now)
	}
	at := time.Now()
	if b.round%2 == 0 {
		b.signal(pid, syscall.SIGKILL)
	} else if err := os.WriteFile(b.faults.released(), nil, 0o600); err != nil {
		b.t.Fatal(err)
	}
	return at
}

func (b *faultyStation) set(fault string) {
	b.t.Helper()
	if err := b.faults.set(fault); err != nil {
		b.t.Fatal(err)
	}
}

// TestKernelKilledDuringPluginFault kills the kernel while a plugin is healthy, frozen, hung in a call, or failing to start. No
// process may be left behind, the next start must clean up the temporary folder, and no acknowledged write may be lost.
func TestKernelKilledDuringPluginFault(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"storage", "transport"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			b := newFaultyStation(t, kind, false)
			injections := []func(){
				func() {},
				func() { b.signal(b.victim(), syscall.SIGSTOP) },
				func() {
					b.set(faultHang)
					testenv.Until(t, "a call hangs", func() bool { return exists(b.faults.triggered()) })
				},
				func() {
					b.set(faultExit)
					killedUntil(b, "plugin failed to start")
				},
			}
			for round := range faultRounds {
				if err := b.faults.clear(); err != nil {
					t.Fatal(err)
				}
				began := time.Now()
				b.start()
				stationtest.Within(t, "startup", time.Since(began), 2*time.Second)
				if folders := b.socketFolders(); len(folders) != 1 {
					t.Errorf("got socket folders %v, want only the current one", folders)
				}
				stop := b.count()
				b.awaitRecovery(time.Now())
				injections[round%len(injections)]()
				b.Kill()
				killed := time.Now()
				b.awaitNoOrphans(nil)
				stationtest.Within(t, "plugin exit after the kernel died", time.Since(killed), time.Second)
				stop()
				stationtest.Within(t, "the slowest call", b.slowestCall(), callLimit(kind, ""))
			}
			if err := b.faults.clear(); err != nil {
				t.Fatal(err)
			}
			b.start()
			b.check()
		})
	}
}
