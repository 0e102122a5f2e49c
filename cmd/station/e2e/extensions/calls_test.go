//go:build slow || external || browser || soak

package extensions_test

import (
	"errors"
	"os"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestDevelopmentCommands(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.run("check --strict")
	p.write("typo.lua", `local probe = require "station.ext.probe" function GET() return probe.ordr{} end`)
	p.fails("check typo.lua").has(`ordr.*order`)

	p.run("test").has(`3 passed, 0 failed`)
	p.wantCalls("real", 1)
	p.wantCalls("tested", 0)

	p.run("types")
	p.read(".station/station/ext/probe.lua").has(`items\??: string\[\]`)
	p.fails("cluster dev").has(`does not run extensions`)

	p.binary = standard(t)
	p.fails("config validate").has(`no bundled extension plugin "probe"`)

	p.configure(`extensions "probe" {}`)
	p.fails("check").has(`Did you mean "extension"`)
	p.fails("test").has(`Did you mean "extension"`)
}

func TestIsolation(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.env = append(p.env, "PROBE_PASSWORD=sesame")
	p.configure(p.probe(`env = ["PROBE_PASSWORD"]`)).start()
	p.get("app/call/write?tag=a").is("did a")

	// A script cannot forge the caller, and a visitor's URL cannot name a function.
	p.get("app/who").is("app")
	p.get("app/url?url=ext://probe/write").has(`https://`)
	p.wantCalls("forged", 0)

	// Secrets reach an extension only through its block.
	p.fails("try app /secret").has(`cannot receive a secret`)
	p.get("app/call/getenv?tag=KEY").is("")
	p.get("app/call/getenv?tag=PROBE_PASSWORD").is("sesame")
	p.get("app/call/getenv?tag=PATH").is(os.Getenv("PATH"))
}

func TestOnlyWritesHoldsTheLock(t *testing.T) {
	t.Parallel()
	p := newProject(t).start()

	// Another writer passes the waiting call, which is then retried with the same result.
	for i, f := range []string{"pure", "read"} {
		release := p.hang(f)
		waiting := p.begin("POST", "app/update/"+f+"?tag="+f)
		p.awaitCalls(f, 1)
		p.post("app").is(strconv.Itoa(2*i + 1))
		release()
		(<-waiting).is(strconv.Itoa(2*i + 2))
		p.wantCalls(f, 1)
	}

	release := p.hang("write")
	first := p.begin("POST", "app/update/write?tag=write")
	p.awaitCalls("write", 1)
	second := p.begin("POST", "app")
	select {
	case response := <-second:
		t.Fatalf("another writer did not wait, and returned %q", response.text)
	case <-time.After(300 * time.Millisecond):
	}
	release()
	(<-first).is("5")
	(<-second).is("6")
	p.wantCalls("write", 1)
}

func TestJobs(t *testing.T) {
	t.Parallel()
	p := newProject(t).start()
	p.post("app/send/write?tag=aborted&abort=1").has(`Aborted`)

	p.post("app/send/write?tag=invalid").is("queued")
	p.await("app/done?tag=invalid", `^400$`)

	accept := p.reject("order")
	p.post("app/send/write?tag=order").is("queued")
	p.awaitCalls("order", 1)
	accept()
	p.await("app/done?tag=order", `^did order$`)
	wantOneKey(t, p.calls("order"))
	if key := p.calls("order")[0].key; key == p.calls("invalid")[0].key {
		t.Errorf("two jobs have the key %q", key)
	}

	p.wantCalls("invalid", 1)
	p.wantCalls("aborted", 0)
}

func TestPanicAndCrash(t *testing.T) {
	t.Parallel()
	p := newProject(t).start()
	pid := p.pid()
	p.get("app/call/read?tag=panic").has(`^failed: .*oops`)
	p.get("app/call/pid").is(strconv.Itoa(pid))

	p.get("app/call/write?tag=exit").has(`^failed: .*crashed`)
	testenv.Until(t, "the process is gone", func() bool { return errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) })
	begun := time.Now()
	next := p.get("app/call/read?tag=a")
	if time.Since(begun) < 3*time.Second { // a call waits this long for the restart
		next.is("did a")
	}
	p.await("app/call/read?tag=a", `^did a$`)
	p.wantCalls("exit", 1)

	pid = p.pid()
	p.Kill()
	testenv.Until(t, "the extension has ended with its station", func() bool { return stationtest.Exited(pid) })
}
