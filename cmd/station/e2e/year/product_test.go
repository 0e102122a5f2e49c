//go:build soak

package year_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// The short history makes the imported notes too large for an undo.
const settings = `watch = false
domain = "127.0.0.1"
history { size = "4MiB" }
transport "http" { listen = "127.0.0.1:0" }
transport "http" {
  listen = "127.0.0.1:0"
  serves = "objects"
  rate   = 0
}
`

const ownerLogin = "name=ada@example.com&password=correct-horse"

// product holds the developer's project, the servers and the customers.
type product struct {
	t       *testing.T
	client  *http.Client
	bucket  *stationtest.S3
	project string // the folder in which commands run
	program string // the installed station binary
	token   string

	settings  string                 // the station.hcl of a new machine
	server    *stationtest.Station   // receives the commands
	others    []*stationtest.Station // the rest of the cluster
	joinFlags []string

	large         *team
	small         *team
	importedNotes int      // of the large team
	pages         []string // the paths that every team must serve

	traffic   sync.RWMutex // writers hold a read lock during a request
	publicURL string       // empty while the traffic is stopped
}

// team is a customer whose owner keeps posting notes. To read its notes or to change a field, hold product.traffic exclusively.
type team struct {
	name   string
	cookie string
	notes  []note
}

// note is an acknowledged write.
type note struct {
	text         string
	acknowledged time.Time
	mayBeLost    bool
}

func newProduct(t *testing.T) *product {
	p := &product{t: t, client: stationtest.LoopbackClient(), project: t.TempDir(), settings: settings, pages: []string{"/", "/settings"}}
	p.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	p.bucket = stationtest.StartS3(t, stationtest.S3Options{})
	var err error
	p.program, err = stationtest.Binary()
	p.must(err)
	return p
}

func (p *product) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// find returns the first match of pattern in a command's output, and its submatches.
func (p *product) find(pattern, output string) []string {
	p.t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(output)
	if match == nil {
		p.t.Fatalf("no match for %#q in:\n%s", pattern, output)
	}
	return match
}

func (p *product) appendTo(dir, name, lines string) {
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	p.must(err)
	_, err = fmt.Fprintln(f, lines)
	p.must(errors.Join(err, f.Close()))
}

// shell runs a line in the project's folder, where "station" is the installed program and connects to p.server.
func (p *product) shell(line string) (string, error) {
	cmd := exec.CommandContext(p.t.Context(), "sh", "-c", `station() { "$0" "$@"; }; `+line, p.program)
	cmd.Dir, cmd.Env = p.project, append(os.Environ(), "STATION_URL="+p.server.URL)
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", line, err, out)
	}
	return string(out), err
}

func (p *product) run(line string) string {
	p.t.Helper()
	out, err := p.shell(line)
	p.must(err)
	return out
}

func (p *product) runUntilSuccess(line string) (out string) {
	p.t.Helper()
	testenv.Eventually(p.t, "the command succeeds", func() (err error) {
		out, err = p.shell(line)
		return err
	})
	return out
}

func (p *product) createToken() {
	p.token = p.find(`station_\S+`, p.run("station token create ci --can deploy"))[0]
}

// deployRecipe deploys the recipe in the installed program's documentation.
func (p *product) deployRecipe() {
	for _, block := range stationtest.ParseCodeBlocks(p.run("station docs recipes/saas")) {
		stationtest.WriteBlock(p.t, filepath.Join(p.project, "scripts"), block)
	}
	p.run("station deploy --yes")
}

func (p *product) newMachine(flags ...string) *stationtest.Station {
	dir := p.t.TempDir()
	p.appendTo(dir, "station.hcl", fmt.Sprintf("cluster_listen = %q\n%s", stationtest.FreeAddress(p.t), p.settings))
	return p.serve(dir, flags...)
}

func (p *product) serve(dir string, flags ...string) *stationtest.Station {
	cmd := exec.Command(p.program, append([]string{"serve"}, flags...)...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), p.bucket.Env...)
	return stationtest.Launch(p.t, cmd)
}

func (p *product) restart() {
	p.server.Shutdown()
	p.sendTrafficTo(p.serve(p.server.Cmd.Dir))
}

func (p *product) sendTrafficTo(s *stationtest.Station) {
	p.traffic.Lock()
	defer p.traffic.Unlock()
	p.server, p.publicURL = s, s.PublicURL
}

func (p *product) stopTraffic() {
	p.traffic.Lock()
	defer p.traffic.Unlock()
	p.publicURL = ""
}

// site returns the URL of a team's site, or that of the sign-up site if name is empty.
func (p *product) site(name string) string {
	return strings.Replace(p.publicURL, "127.0.0.1", strings.TrimPrefix(name+".teams.example.com", "."), 1)
}

// submit sends a form that must be accepted, and returns the cookie that the response sets.
func (p *product) submit(url, form string) (cookie string) {
	p.t.Helper()
	cookie, _, _ = strings.Cut(p.visit(http.MethodPost, url, form, nil, http.StatusSeeOther).Header.Get("Set-Cookie"), ";")
	return cookie
}

// visit sends a request and checks its status. It retries while the object is busy or moving.
func (p *product) visit(method, url, body string, header map[string]string, want int) (response stationtest.Response) {
	p.t.Helper()
	testenv.Until(p.t, url+" is available", func() bool {
		response = stationtest.Send(p.t, p.client, method, url, body, header)
		return response.Status != http.StatusServiceUnavailable && response.Status != http.StatusTooManyRequests
	})
	if response.Status != want {
		p.t.Fatalf("%s %s: got %s, want status %d", method, url, response, want)
	}
	return response
}

func (p *product) logIn(customer *team, name string) {
	p.traffic.Lock()
	defer p.traffic.Unlock()
	customer.name, customer.cookie = name, p.submit(p.site(name)+"/login", ownerLogin)
}

// signUp creates a team, whose owner then posts five notes a second until the test ends.
func (p *product) signUp(name string) *team {
	customer := &team{}
	p.submit(p.site(""), ownerLogin+"&team="+name)
	p.logIn(customer, name)
	var writer sync.WaitGroup
	p.t.Cleanup(writer.Wait)
	writer.Go(func() {
		for i := 0; p.t.Context().Err() == nil; i++ {
			p.post(customer, fmt.Sprintf("posted-%08d", i))
			time.Sleep(200 * time.Millisecond)
		}
	})
	return customer
}

// post sends a note once, and records it if the station acknowledges it.
func (p *product) post(customer *team, text string) {
	p.traffic.RLock()
	defer p.traffic.RUnlock()
	if p.publicURL == "" {
		return
	}
	request, err := http.NewRequestWithContext(p.t.Context(), http.MethodPost, p.site(customer.name), strings.NewReader("text="+text))
	if err != nil {
		p.t.Error(err)
		return
	}
	request.Header = http.Header{"Content-Type": {"application/x-www-form-urlencoded"}, "Cookie": {customer.cookie}}
	response, err := p.client.Do(request)
	if err != nil { // the station is down
		return
	}
	_ = response.Body.Close() // the status is the acknowledgment
	if response.StatusCode == http.StatusSeeOther {
		customer.notes = append(customer.notes, note{text: text, acknowledged: time.Now()})
	}
}

func (p *product) teams() []*team { return []*team{p.large, p.small} }

func (p *product) notesOf(customer *team) []note {
	p.traffic.Lock()
	defer p.traffic.Unlock()
	return slices.Clone(customer.notes)
}

// awaitNotes waits until each team has posted a few more notes.
func (p *product) awaitNotes() {
	for _, customer := range p.teams() {
		want := len(p.notesOf(customer)) + 3
		testenv.Until(p.t, customer.name+" can post notes", func() bool { return len(p.notesOf(customer)) >= want })
	}
}

// allowLossSince lets the next check miss the notes that were acknowledged between the given time and now.
func (p *product) allowLossSince(since time.Time) {
	p.traffic.Lock()
	defer p.traffic.Unlock()
	for _, customer := range p.teams() {
		for i, n := range customer.notes {
			customer.notes[i].mayBeLost = n.acknowledged.After(since)
		}
	}
}

// check checks everything that the steps so far have set up.
func (p *product) check() {
	p.awaitNotes()
	for _, customer := range p.teams() {
		p.checkNotes(customer)
		for _, page := range p.pages {
			p.visit(http.MethodGet, p.site(customer.name)+page, "", map[string]string{"Cookie": customer.cookie}, http.StatusOK)
		}
	}
	if p.importedNotes > 0 {
		p.submit(p.site(p.large.name)+"/login", "name=bob@example.com&password=old-password")
	}
	p.visit(http.MethodGet, p.publicURL+"/api/objects", "", map[string]string{"Authorization": "Bearer " + p.token}, http.StatusOK)
	p.awaitHealth()
}

// checkNotes compares a team's stored notes with the acknowledged ones, and then forgets those whose loss was allowed.
func (p *product) checkNotes(customer *team) {
	notes := p.notesOf(customer)
	stored := p.runUntilSuccess("station state ls team:" + customer.name + " note: -o csv")
	if got := strings.Count(stored, "imported"); customer == p.large && got != p.importedNotes {
		p.t.Fatalf("%s has %d imported notes, want %d", customer.name, got, p.importedNotes)
	}
	var kept []note
	for _, n := range notes {
		copies := strings.Count(stored, n.text)
		switch {
		case copies == 1:
			n.mayBeLost = false
			kept = append(kept, n)
		case copies > 1 || !n.mayBeLost:
			p.t.Fatalf("%s has %d copies of %s, which was acknowledged at %s", customer.name, copies, n.text, n.acknowledged)
		}
	}
	p.t.Logf("%s has %d acknowledged notes, and has lost %d as announced", customer.name, len(kept), len(notes)-len(kept))
	p.traffic.Lock()
	defer p.traffic.Unlock()
	customer.notes = slices.Concat(kept, customer.notes[len(notes):])
}

// awaitHealth waits until health reports no problems, except for those that the test's machine or its short history can cause.
func (p *product) awaitHealth() {
	testenv.Eventually(p.t, "the station is healthy", func() error {
		var summary struct {
			Problems []struct{ Kind, Message string }
		}
		p.server.GetJSON("/health/summary", &summary)
		for _, problem := range summary.Problems {
			if !slices.Contains([]string{"cpu", "disk", "inodes", "history"}, problem.Kind) {
				return errors.New(problem.Message)
			}
		}
		return nil
	})
}
