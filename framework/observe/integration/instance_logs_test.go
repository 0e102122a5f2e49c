package integration_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/dbbasic/station/framework/access/token"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

const loggingRoom = `object.instances = { max = 10 }
function POST() state.incr("n") log.info("entered") log.error("declined", { card = 4 }) end
function GET() log.warning("empty") end
function PUT() error("broken") end
function DELETE() for i = 1, 1000 do log.warning("flood") end end`

// TestInstanceLogs checks that a search finds the warnings and errors of instances, that a follower sees each of them once, and that a
// tenant's token sees nothing of another tenant.
func TestInstanceLogs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBubbleFixture(t)
		b.must(b.put("room", loggingRoom))
		call := func(object id.Object, method string) {
			_, err := b.Kernel.Invoke(t.Context(), model.Call{Object: object, Method: method})
			if method != "PUT" {
				b.must(err)
			}
			synctest.Wait()
		}
		search := func(scope token.Scope) (found []string) {
			page, err := b.Logs.Within(scope).Read(t.Context(), storage.LogsQuery{Limit: 1000, Oldest: true})
			b.must(err)
			for _, e := range page.Entries {
				found = append(found, fmt.Sprintf("%s %s %s %s", e.Object, e.Level, e.Message, e.Fields))
			}
			return found
		}
		all, script, both, tenant := b.watch(), b.watch("room"), b.watch("room", "room:a"), b.watch()
		tenant.Only = "room:b"
		call("room:a", "POST")
		call("room:a", "PUT")
		call("room:absent", "GET") // only the copy is stored

		found := strings.Join(search(""), "\n")
		for _, want := range []string{
			"room ERROR declined", `"card":4,"in_instance_log":true,"instance":"a"`, "room WARNING empty", `"instance":"absent"`, "broken",
		} {
			if strings.Count(found, want) != 1 || strings.Contains(found, "entered") {
				t.Errorf("want %s once, and no INFO entry, in:\n%s", want, found)
			}
		}
		for w, want := range map[*watcher]int{all: 4, script: 3, both: 4, tenant: 0} {
			w.poll()
			if len(w.entries) != want {
				t.Errorf("the follower of %q within %q got %q, want %d entries", w.Objects, w.Only, w.entries, want)
			}
		}
		if found := search("room:b"); len(found) > 0 {
			t.Errorf("another tenant finds %q", found)
		}

		release := make(chan struct{})
		b.before.Store(new(hook(func([]storage.Commit) error { <-release; return nil })))
		call("room:absent", "DELETE") // does not wait for the copies
		close(release)
		synctest.Wait()
		flooded := search("")
		if len(flooded) > 300 || !slices.ContainsFunc(flooded, func(s string) bool { return strings.Contains(s, "were not copied") }) {
			t.Errorf("1000 warnings left %d entries, ending with %s", len(flooded), flooded[len(flooded)-1])
		}
	})
}
