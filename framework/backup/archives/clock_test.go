package archives_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
)

const keeping = `function POST() state.incr("n") state.set("gone", 1) files.put("f", "x") end
function PUT() state.delete("gone") state.incr("n") files.put("f", "y") end
function DELETE() files.delete("f") end
function GET() return tostring(state.get("n")) end`

// TestClockThatWasAhead checks that a station keeps working after its clock was set far into the future, that the station's
// exports can be imported elsewhere, and that neither station's clock stays ahead.
func TestClockThatWasAhead(t *testing.T) {
	const year = 365 * 24 * time.Hour
	call := func(b *fixture, method string) {
		t.Helper()
		_, err := b.Kernel.Invoke(t.Context(), model.Call{Object: "a", Method: method, RequestID: "r"})
		b.Must(err)
	}
	from := newServer(t, "a.lua", keeping, "late.lua", keeping)
	from.Crash()
	from.Ahead = year
	from.Boot()
	call(from, "POST")
	from.Ahead = 0 // the clock is corrected while the station runs
	call(from, "PUT")
	from.Restart()
	call(from, "PUT")
	call(from, "DELETE")
	call(from, "POST")
	from.Expect("a", "4")

	to := newServer(t)
	_, err := to.ImportAs("a", from.Export("a"))
	to.Must(err)
	to.Expect("a", "4")
	call(to, "PUT")
	call(to, "DELETE")
	to.Restart()
	call(to, "POST")
	to.Expect("a", "6")

	for _, b := range []*fixture{from, to} { // new objects must have correct timestamps
		b.Must(b.Put("new", keeping))
		b.Expect("new", "nil")
		_, err := b.Kernel.Invoke(t.Context(), model.Call{Object: "new", Method: "POST", RequestID: "r"})
		b.Must(err)
		seen := stamps{unpack: unpack{map[string][]string{}}}
		b.Must(archive.Read(bytes.NewReader(b.Export("new")), &seen))
		if limit := hlc.At(time.Now().Add(hlc.MaxAhead)); len(seen.all) == 0 || seen.all[0] > limit {
			t.Errorf("timestamps of a new object = %v, want the current time", seen.all)
		}
	}
}

// stamps collects the timestamps of an archive's keys.
type stamps struct {
	unpack
	all []hlc.Time
}

func (s *stamps) State(c storage.StateChange) error { s.all = append(s.all, c.Stamp.Time); return nil }
