//go:build slow || soak

package bench_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const waitingScript = `object.instances = { max = 10000 }
function POST(r, call)
  if r.kind == "stream" then http.send{ url = r.url, json = { prompt = "Hello" }, chunk = "ignore", done = "ignore" } end
  if r.kind == "done" then http.send{ url = "http://127.0.0.1:1/?" .. r.url, timeout = 100, retries = 0, done = "failed" } end
  if r.kind == "send" then for _ = 1, 20 do http.send{ url = r.url } end end
  if r.kind == "job" then schedule.after(0, "fetch", r.url) end
  if r.kind == "message" then objects.send(call.object, "fetch", r.url) end
end
function fetch(url) assert(http.fetch{ url = url }) end
function failed(response)
  local url = response.url:match("%?(.*)")
  http.fetch{ url = url, timeout = 5 }
  POST{ kind = "done", url = url }
end
function ignore() end`

// mailingScript sends an email by way of a job and a message.
const mailingScript = `function POST() schedule.after(0, "job") end
function job() objects.send("mailer", "message") end
function message() mail.send{ to = "ann@example.com", text = "Hello!" } end`

const teamScript = `object.instances = { max = 2, create = "setup" }
object.mounts = { ["/chats"] = "chat" }
function setup() state.set("on", true) end
function GET() end`

// waitingStation is a station whose requests go to a server that never finishes a response.
type waitingStation struct {
	*stationtest.Station
	server string
	open   atomic.Int64
	inbox  string
}

func startWaiting(t *testing.T) *waitingStation {
	s := &waitingStation{inbox: t.TempDir()}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.open.Add(1)
		defer s.open.Add(-1)
		_, _ = io.Copy(io.Discard, r.Body)
		fmt.Fprintln(w, "first item")
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}))
	t.Cleanup(server.Close)
	mail, err := stationtest.StartMailServer(s.inbox, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = mail.Close() })
	t.Setenv("STATION_OUTGOING", "127.0.0.0/8")
	t.Setenv("STATION_SMTP", mail.URL)
	t.Setenv("STATION_MAIL_FROM", "shop@example.com")
	s.server = server.URL
	s.Station = stationtest.StartWithScripts(t, "chat", waitingScript, "mailer", mailingScript, "team", teamScript)
	return s
}

// start makes n instances, whose IDs begin with prefix, wait for the server.
func (s *waitingStation) start(prefix string, n int, kind string) {
	client := stationtest.NewClient(s.T) // s.Fetch would leave a connection open for each instance
	for i := range n {
		address := fmt.Sprintf("%s/objects/%s%d?kind=%s&url=%s", s.URL, prefix, i, kind, s.server)
		if r := stationtest.Send(s.T, client, http.MethodPost, address, "", nil); r.Status != http.StatusNoContent {
			s.T.Fatalf("POST %s: %s", address, r)
		}
	}
}

func (s *waitingStation) awaitOpen(n int) {
	testenv.Until(s.T, fmt.Sprint(n, " requests are open"), func() bool { return s.open.Load() == int64(n) })
}

// email returns the time that another script needs for its first email.
func (s *waitingStation) email() time.Duration {
	began := time.Now()
	s.Fetch(http.MethodPost, "/objects/mailer", nil, http.StatusNoContent)
	testenv.Until(s.T, "the email has arrived", func() bool { files, _ := os.ReadDir(s.inbox); return len(files) > 0 })
	took := time.Since(began)
	stationtest.Within(s.T, "the email", took, time.Second)
	return took
}

// TestOpenStreams measures the cost of silent streams, including their instances and the plugins.
func TestOpenStreams(t *testing.T) {
	s, n := startWaiting(t), testenv.Size(50, 2000)
	resident := func() (sum int64) {
		for _, pid := range s.PIDs() {
			sum += stationtest.ResidentBytes(pid)
		}
		return sum
	}
	before := resident()
	s.start("chat:c", n, "stream")
	s.awaitOpen(n)
	seconds, used := testenv.Size(1, 90), stationtest.CPUTime(s.PIDs())
	var each []int64 // in KiB; it rises and falls with the garbage collector's cycles
	for range seconds {
		time.Sleep(time.Second)
		each = append(each, (resident()-before)/int64(n)>>10)
	}
	slices.Sort(each)
	median, cores := each[seconds/2], (stationtest.CPUTime(s.PIDs())-used).Seconds()/float64(seconds)
	t.Logf("%d streams: %d KiB each (at most %d), %.2f cores; an email took %v", n, median, each[seconds-1], cores, s.email())
	s.awaitOpen(n)
	if stationtest.Strict && median > 120 {
		t.Error("a stream takes more than 120 KiB")
	}
}

// TestFairShares checks that a tenant and then its script stop at their shares, and that another script still gets a slot.
func TestFairShares(t *testing.T) {
	for kind, c := range map[string]struct{ instances, tenant, script int }{
		"send": {110, 100, 200}, "job": {200, 128, 256}, "message": {200, 64, 256}, "done": {200, 64, 128},
	} {
		t.Run(kind, func(t *testing.T) {
			s := startWaiting(t)
			if out, err := stationtest.RunCommands(t, s.Station, t.TempDir(), "station create team:ada"); err != nil {
				t.Fatal(out, err)
			}
			s.start("chat:team.ada.c", c.instances, kind)
			s.awaitOpen(c.tenant)
			s.start("chat:c", c.instances, kind)
			s.awaitOpen(c.script)
			s.email()
			s.Kill()
		})
	}
}
