//go:build slow || external || browser || soak

package undo_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/testenv"
)

// clubScript is a format string. Its arguments are the size of a member's notes and the expression that the cleanup job stores as the email
// address.
const clubScript = `
local function key(n) return string.format("member:%%06d", n) end
local function update(n, change)
  local member = state.get(key(n))
  change(member)
  state.set(key(n), member)
end

function GET()
  crypto.uuid() -- prevents caching
  return state.get(key(1))
end

function POST(request)
  for n = request.from, request.to do
    state.set(key(n), { email = "m" .. n .. "@example.com", logins = 0, notes = string.rep("x", %d) })
  end
end

function PATCH(request)
  update(request.member, function(member)
    member.email = request.email or member.email
    member.logins = member.logins + 1
  end)
end

function PUT(request) schedule.after(0, "cleanup", { from = 1, to = request.members }) end

function cleanup(job)
  local last = math.min(job.from + 499, job.to)
  for n = job.from, last do
    update(n, function(member) member.email = %s end)
  end
  if last < job.to then schedule.after(0, "cleanup", { from = last + 1, to = job.to }) end
end`

// club is an object whose member records are corrupted by a bad release.
type club struct {
	*target
	members int
	notes   int // bytes
}

// newClub saves version 1 and adds the members.
func newClub(t *testing.T, url string, members, notes int) *club {
	c := &club{target: newTarget(t, url, "club"), members: members, notes: notes}
	c.save(c.goodScript())
	c.signUp(1, members)
	return c
}

func (c *club) goodScript() string {
	return fmt.Sprintf(clubScript, c.notes, "string.lower(member.email)")
}

func (c *club) signUp(from, to int) {
	for ; from <= to; from += 500 {
		c.call(http.MethodPost, values{"from": from, "to": min(from+499, to)}, nil)
	}
}

// damage saves version 2 and waits until its job has overwritten every member's address.
func (c *club) damage() {
	c.save(fmt.Sprintf(clubScript, c.notes, "tostring(member.mail)"))
	c.call(http.MethodPut, values{"members": c.members}, nil)
	testenv.Until(c.t, "the job has finished", func() bool { return c.member(c.members)["email"] == "nil" })
}

func (c *club) rollBack() {
	c.api(http.MethodPost, "/rollback", values{"version_id": 1}, nil)
	c.awaitLive(c.goodScript())
}

func (c *club) member(n int) values {
	var page struct{ State map[string]values }
	key := fmt.Sprintf("member:%06d", n)
	c.api(http.MethodGet, "/state?key="+key, nil, &page)
	return page.State[key]
}

func (c *club) damaged() int {
	var count apitypes.RowCount
	c.api(http.MethodGet, "/state/count?search=nil&within=email", nil, &count)
	return count.Count
}

// TestBadRelease tests the scenario that history was designed for: a release overwrites every member's address at 14:05, and the damage is
// noticed at 15:30.
func TestBadRelease(t *testing.T) {
	t.Parallel()
	s := launch(t, t.TempDir())
	members := testenv.Size(1200, 30_000)
	c := newClub(t, s.URL, members, 0)
	c.call(http.MethodPatch, values{"member": 1, "email": "morning@example.com"}, nil)

	c.damage()
	c.call(http.MethodPatch, values{"member": 2}, nil) // the bad version does good work too
	c.signUp(members+1, members+1)
	c.rollBack()
	c.call(http.MethodPatch, values{"member": 2}, nil)
	c.call(http.MethodPatch, values{"member": 3, "email": "afternoon@example.com"}, nil)
	if n := c.damaged(); n != members-1 {
		t.Fatalf("%d members are damaged, want %d", n, members-1)
	}

	const command = "station undo club --version 2 --prefix member: --field email --skip-conflicts --yes"
	began := time.Now()
	out, err := stationtest.RunCommands(t, s, t.TempDir(), command)
	t.Logf("the undo of %d members took %v", members, time.Since(began))
	if want := fmt.Sprintf("Changed %d keys, and left 1 conflict unchanged", members-1); err != nil || !strings.Contains(out, want) {
		t.Fatalf("got %v, want %q in:\n%s", err, want, out)
	}

	state := c.state()
	special := map[int]string{1: "morning@example.com 1", 2: "m2@example.com 2", 3: "afternoon@example.com 1"}
	for n := 1; n <= members+1; n++ {
		want, ok := special[n]
		if !ok {
			want = fmt.Sprintf("m%d@example.com 0", n)
		}
		member, _ := state[fmt.Sprintf("member:%06d", n)].(values)
		if got := fmt.Sprint(member["email"], " ", member["logins"]); got != want {
			t.Fatalf("member %d has %q, want %q", n, got, want)
		}
	}
	s.Shutdown()
}

// traffic is a client that sends a request repeatedly and records the slowest response time.
type traffic struct {
	count   int // successful requests
	slowest time.Duration
}

// start sends requests until stop is closed. A write that times out does not fail the test. A read that times out fails the test only in
// runs that assume an otherwise idle machine.
func (r *traffic) start(t *testing.T, wg *sync.WaitGroup, stop chan struct{}, method, url, body string) {
	client := stationtest.NewClient(t)
	wg.Go(func() {
		for {
			began := time.Now()
			response := stationtest.Send(t, client, method, url, body, map[string]string{"Content-Type": "application/json"})
			r.slowest = max(r.slowest, time.Since(began))
			timedOut := response.Status == http.StatusServiceUnavailable || response.Status == http.StatusGatewayTimeout ||
				response.Status == http.StatusTooManyRequests
			if response.Status/100 == 2 {
				r.count++
			} else if stationtest.Strict && method == http.MethodGet || !timedOut {
				t.Errorf("%s %s: %s", method, url, response)
			}
			select {
			case <-stop:
				return
			case <-time.After(5 * time.Millisecond):
			}
		}
	})
}

// undoUnderLoad undoes the damage while one client reads the object and another writes to it.
func (c *club) undoUnderLoad() {
	busy := c.members + 1 // not a damaged member, because merged changes conflict with every field
	c.signUp(busy, busy)
	var reads, writes traffic
	var wg sync.WaitGroup
	stop := make(chan struct{})
	finish := sync.OnceFunc(func() {
		close(stop)
		wg.Wait()
	})
	defer finish()
	reads.start(c.t, &wg, stop, http.MethodGet, c.url+"/objects/club", "")
	writes.start(c.t, &wg, stop, http.MethodPatch, c.url+"/objects/club", encode(values{"member": busy}))

	began := time.Now()
	done := c.revert("undo?version=2")
	took := time.Since(began)
	finish()
	c.t.Logf("previewing and undoing %d keys took %v; %d reads, the slowest in %v; %d writes, the slowest in %v",
		c.members, took, reads.count, reads.slowest, writes.count, writes.slowest)
	if done.Changed != c.members || c.damaged() != 0 {
		c.t.Errorf("%s, and %d members are still damaged", done.Message, c.damaged())
	}
	if logins, _ := c.member(busy)["logins"].(float64); int(logins) < writes.count {
		c.t.Errorf("the busy member has %v logins, but %d were acknowledged", logins, writes.count)
	}
}
