//go:build slow || external || browser || soak

package docs_test

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// siteFunctions are the handlers of a site that sets a cookie and echoes a request's details.
const siteFunctions = `
route("GET /seen/{rest...}", function(request, call)
  return { ip = call.ip, host = call.host, secure = call.secure, session = call.cookies.session, path = call.path, id = request.id }
end)
function POST(_, call) call.cookies.session = "secret" end
`

// TestDeployHome checks that a site on a local network can use the machine's IP address as its host name.
func TestDeployHome(t *testing.T) {
	t.Parallel()
	s := launchDeployed(t, "0.0.0.0:8080")
	saveSite(s, "192.168.1.20")
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", strings.TrimPrefix(s.PublicURL, "http://"))
	}
	c := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}}
	cookie, _, _ := strings.Cut(stationtest.Send(t, c, "POST", "http://192.168.1.20:8080/", "a=1", nil).Header.Get("Set-Cookie"), ";")
	want := `{"host":"192.168.1.20:8080","ip":"127.0.0.1","path":"/seen/","secure":false,"session":"secret"}`
	r := stationtest.Send(t, c, "GET", "http://192.168.1.20:8080/seen/", "", map[string]string{"Cookie": cookie})
	if strings.TrimSpace(r.Body) != want {
		t.Errorf("got %s, want %s", r, want)
	}
	s.Shutdown()
}

// launchDeployed starts a station from the documented listener block for the given address, substituting a free port.
func launchDeployed(t *testing.T, listen string) *stationtest.Station {
	t.Helper()
	work, _ := stationtest.WorkDir(t)
	settings := strings.Replace(stationtest.DeployBlock(t, "hcl", listen), listen, "127.0.0.1:0", 1)
	if err := stationtest.WriteNew(filepath.Join(work, "station.hcl"), settings); err != nil {
		t.Fatal(err)
	}
	return stationtest.LaunchIn(t, work)
}

// saveSite saves a site that starts with the documented declarations for the given host name.
func saveSite(s *stationtest.Station, name string) {
	s.T.Helper()
	source, err := json.Marshal(map[string]string{"code": stationtest.DeployBlock(s.T, "lua", name) + siteFunctions})
	if err != nil {
		s.T.Fatal(err)
	}
	header := map[string]string{"Content-Type": "application/json"}
	r := stationtest.Send(s.T, stationtest.NewClient(s.T), "PUT", s.URL+"/api/objects/shop/source", string(source), header)
	if r.Status >= 300 {
		s.T.Fatalf("saving the script: %s", r)
	}
}

const unitFile = "cmd/station/internal/install/station.service"

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestDeployUnit checks that the systemd unit keeps restarting a station, for example while the disk is full. By default,
// systemd stops trying after five starts within 10 s.
func TestDeployUnit(t *testing.T) {
	t.Parallel()
	unit := readFile(t, filepath.Join(stationtest.Root, unitFile))
	for _, line := range []string{"StartLimitIntervalSec=0", "Restart=always", "RestartSec=5", "RestartPreventExitStatus=5"} {
		if !strings.Contains(unit, "\n"+line+"\n") {
			t.Errorf("the unit has no line %s", line)
		}
	}
}

// TestDeployBackup backs up a station under load and restores the backup in another folder. It checks that the backup contains no
// partially applied call, and that jobs stay stopped until they are resumed.
func TestDeployBackup(t *testing.T) {
	t.Parallel()
	work, restored := t.TempDir(), t.TempDir()
	for file, text := range map[string]string{
		filepath.Join(work, "station.hcl"): "",
		filepath.Join(work, "scripts/nightly.lua"): `
object = { schedules = { { cron = "0 3 1 1 *", run = "f" } } }
function f() end
function GET() end`,
		filepath.Join(work, "scripts/shop/cart.lua"): `function GET() return state.get("a", 0) end`,
		filepath.Join(work, "scripts/count.lua"): `
function GET() state.incr("a") log.info("counted") files.put("b", tostring(state.incr("b"))) end
function POST()
  local entries = log.query{ text = "counted", limit = 1000 }
  return { a = state.get("a"), b = state.get("b"), file = tonumber(files.get("b")), logged = #entries }
end`,
		filepath.Join(restored, "scripts/lib/none.lua"): "return {}",
	} {
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	s := stationtest.LaunchIn(t, work)
	c, stop, ended := stationtest.NewClient(t), make(chan struct{}), make(chan struct{})
	url := s.URL + "/objects/count"
	stationtest.Get(t.Context(), c, url)
	go func() {
		defer close(ended)
		for range 900 { // few enough to fit in one log.query result
			select {
			case <-stop:
				return
			default:
				stationtest.Get(t.Context(), c, url)
			}
		}
	}()
	documented := func(command string) string {
		if !strings.Contains(stationtest.Pages(t, "docs/how-to/backup.md")[0].Markdown, "\n"+command+"\n") {
			t.Fatalf("the guide does not contain the command %q", command)
		}
		return command
	}
	stationtest.Shell(t, work, s.URL, documented("station backup create --to backup.tar"))
	close(stop)
	<-ended
	s.Shutdown()

	s = stationtest.LaunchIn(t, restored)
	for _, command := range []string{"station backup verify backup.tar", "station restore --from backup.tar"} {
		stationtest.Shell(t, work, s.URL, documented(command))
	}
	var got struct{ A, B, File, Logged int }
	r := stationtest.Send(t, c, "POST", s.URL+"/objects/count", "", nil)
	if err := json.Unmarshal([]byte(r.Body), &got); err != nil || got.A == 0 || got.A != got.B || got.A != got.File || got.A != got.Logged {
		t.Errorf("restored counters: got %s, want four equal, nonzero counts", r)
	}
	if r := stationtest.Send(t, c, "GET", s.URL+"/objects/shop_cart", "", nil); r.Status != http.StatusOK {
		t.Errorf("restored shop_cart: got %s, want status 200", r)
	}
	for _, state := range []string{"stopped", "waiting"} {
		r := stationtest.Send(t, c, "GET", s.URL+"/api/jobs", "", nil)
		if !strings.Contains(r.Body, `"object_id":"nightly","state":"`+state+`"`) {
			t.Errorf("got jobs %s, want the nightly job to be %s", r, state)
		}
		stationtest.Shell(t, restored, s.URL, stationtest.DeployBlock(t, "sh", "station jobs resume"))
	}
	s.Shutdown()
}
