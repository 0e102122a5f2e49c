//go:build slow || soak

package backups_test

import (
	"bytes"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const criticalLoss = `"kind":"loss","state":"critical"`

// eventually repeats commands until they succeed.
func (s site) eventually(lines string) {
	s.T.Helper()
	testenv.Until(s.T, lines, func() bool {
		_, err := stationtest.RunCommands(s.T, s.Station, s.dir, lines)
		return err == nil
	})
}

func (s site) hasLoss() bool {
	return bytes.Contains(s.Fetch(http.MethodGet, "/health/summary", nil, http.StatusOK), []byte(criticalLoss))
}

// contents returns the state, the code and the uploads.
func (s site) contents() string {
	return s.run(`station run shop GET; station files get shop a.txt -; station source shop`)
}

// everyKindOfFile creates a working directory with a backup named good.tar, and returns it with its contents. The station was killed, so
// the journal holds commits.
func everyKindOfFile(t *testing.T) (dir, contents string) {
	dir = t.TempDir()
	const script = `local m = require("m")
function GET() return { m.name, state.get("base"), #state.get("middle"), state.get("recent"), state.get("journal") } end
function POST() state.set("middle", string.rep("x", 70000)) end`
	if err := errors.Join(
		os.MkdirAll(filepath.Join(dir, "scripts/lib"), 0o700),
		stationtest.WriteNew(filepath.Join(dir, "scripts/lib/m.lua"), `return { name = "module" }`),
		stationtest.WriteNew(filepath.Join(dir, "scripts/shop.lua"), script),
	); err != nil {
		t.Fatal(err)
	}
	s := site{stationtest.LaunchIn(t, dir), dir}
	for _, step := range []string{
		`station state set shop base 1; echo upload | station files put shop - a.txt; station token create ci --can read
		 station backup create --to first.tar; station restore --from first.tar --yes; station run shop POST`,
		`station state set shop recent 2; echo " -- edited" >> scripts/shop.lua`,
		"",
	} {
		s.run(step)
		s.Shutdown()
		s.Station = stationtest.LaunchIn(t, dir)
	}
	s.run(`for n in 1 2 3; do station state set shop journal $n; done; station backup create --to good.tar`)
	contents = s.contents()
	s.run(`until grep -q '^journal.3' data/state/shop/state.tsv; do sleep 0.1; done`)
	storage := s.PluginPID("tsv")
	if storage == 0 {
		t.Fatal("storage is not running")
	}
	if err := errors.Join(s.Signal(syscall.SIGSTOP), syscall.Kill(storage, syscall.SIGKILL)); err != nil {
		t.Fatal(err)
	}
	s.Kill()
	s.run("find data -type s -delete") // sockets cannot be copied
	return dir, contents
}

// TestDamageIsNeverSilent changes a byte in, truncates and removes each kind of file. After a start and a backup, the data must be intact
// or health must be critical. Both that backup and an earlier one must be restorable.
func TestDamageIsNeverSilent(t *testing.T) {
	t.Parallel()
	original, want := everyKindOfFile(t)
	for _, pattern := range []string{
		"state/shop/base.tsv", "state/shop/middle.tsv", "state/shop/state.tsv", "state/shop", "state/station.internal.tokens/state.tsv",
		"versions/shop/metadata.tsv", "versions/shop/v2.lua", "versions/shop/v3.lua", "versions/lib_m/v1.lua", "versions/lib_m",
		"files/shop/index.tsv", "files/shop/a.txt", "journal/*.tsv", "objects.tsv", "station.tsv", "logs/shop/log.tsv",
	} {
		for _, how := range []string{"change", "truncate", "remove"} {
			if filepath.Ext(pattern) == "" && how != "remove" {
				continue
			}
			t.Run(how+" "+pattern, func(t *testing.T) {
				dir := t.TempDir()
				if err := os.CopyFS(dir, os.DirFS(original)); err != nil {
					t.Fatal(err)
				}
				damage(t, filepath.Join(dir, "data", pattern), how)
				s := site{stationtest.LaunchIn(t, dir), dir}
				out := s.run("station backup create --to new.tar || true")
				harmless := pattern == "station.tsv" || strings.HasPrefix(pattern, "logs/")
				interrupted := how == "truncate" && strings.HasPrefix(pattern, "journal/") // but the commits had been flushed
				wantLoss := !harmless && !interrupted
				if s.hasLoss() != wantLoss || strings.Contains(out, "was lost") != wantLoss || !strings.Contains(out, "1 object and 1 m") {
					t.Fatalf("health reports a loss: %v, want %v. The backup printed:\n%s", s.hasLoss(), wantLoss, out)
				}
				if wantLoss {
					s.run(`station restore --from new.tar --yes --force | grep "Restored 1 object"; station restore --from good.tar --yes`)
				}
				if got := s.contents(); got != want {
					t.Errorf("got\n%s\nwant\n%s", got, want)
				}
				if s.hasLoss() {
					s.run("station accept-loss --all --yes")
				}
				s.run("station backup create --to healthy.tar")
			})
		}
	}
}

// damage removes a file, or damages the line or text that follows its header.
func damage(t *testing.T, pattern, how string) {
	t.Helper()
	names, err := filepath.Glob(pattern)
	if len(names) == 0 {
		t.Fatalf("no file matches %s: %v", pattern, err)
	}
	if how == "remove" {
		if err := os.RemoveAll(names[0]); err != nil {
			t.Fatal(err)
		}
		return
	}
	b, err := os.ReadFile(names[0])
	if err != nil {
		t.Fatal(err)
	}
	at := (bytes.IndexByte(b, '\n') + 3) % len(b)
	b[at] ^= 1
	if how == "truncate" {
		b = b[:at]
	}
	if err := os.WriteFile(names[0], b, 0o600); err != nil {
		t.Fatal(err)
	}
}

// TestLossOnAnotherStation checks that any station reports, backs up and accepts a loss on another one.
func TestLossOnAnotherStation(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 2, "STATION_TAKEOVER_SECONDS=3600")
	other, home := c.Members[0], c.Members[1]
	c.CreateCounterAt(t, home, "counter")
	s := site{&stationtest.Station{Process: other.Process, T: t}, t.TempDir()}
	s.eventually("echo upload | station files put counter - a.txt")
	c.AwaitEqual(t, "counter")
	for _, m := range c.Members {
		s.eventually("rm " + filepath.Join(m.Dir, "data/files/counter/a.txt"))
	}

	// A replica that looked intact would take over within seconds, so the other station finds its loss first.
	home.Kill()
	testenv.Until(t, "the replica is known to be damaged", func() bool {
		c.Request(http.MethodGet, other, "/api/objects/counter@station1/files/a.txt", "")
		return strings.Contains(c.Request(http.MethodGet, other, "/api/objects/counter@station1/status", "").Body, `"is_damaged":true`)
	})
	c.Start(t, home)

	s.eventually(`station backup create --to new.tar --force >out 2>&1; grep "up 1 object" out && grep "lost on station2.*a.txt" out`)
	testenv.Until(t, "the home reports the other station's loss", func() bool { // health lists an object's first loss
		return strings.Contains(c.Request(http.MethodGet, home, "/health/summary", "").Body, "lost on station1")
	})
	s.eventually("station accept-loss counter --yes; station backup create --to new.tar --force")
	if s.hasLoss() {
		t.Error("the loss is still reported")
	}
}

// TestLostStateAtTheHome checks that a home that has lost state refuses writes, and that an intact replica can take over.
func TestLostStateAtTheHome(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 2)
	home, other := c.Members[0], c.Members[1]
	c.CreateCounterAt(t, home, "counter")
	s := site{&stationtest.Station{Process: home.Process, T: t}, t.TempDir()}
	s.eventually("station run counter POST")
	c.AwaitEqual(t, "counter")

	other.Kill() // or else it would take over within seconds
	s.eventually("rm " + filepath.Join(home.Dir, "data/state/counter/state.tsv"))
	s.eventually(`station backup create --to new.tar --force 2>&1 | grep "lost on station1"`)
	testenv.Until(t, "health reports the loss", s.hasLoss)
	s.eventually(`station run counter POST 2>&1 | grep "has lost data"`)

	c.Start(t, other)
	s.eventually("station cluster move counter station2")
	s.eventually("station run counter POST")
}
