package api

import (
	"context"
	"fmt"
	"testing"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

type damagedState struct{ *store }

func (d damagedState) State(ctx context.Context, q storage.StateQuery) (storage.StatePage, error) {
	if q.Object == "a" {
		return storage.StatePage{}, errs.New(errs.Corrupt, "", "The state cannot be read.")
	}
	return d.store.State(ctx, q)
}

// TestJobsOfAllObjects checks paging through the objects that have jobs, and that a damaged object does not hide the others.
func TestJobsOfAllObjects(t *testing.T) {
	script := `function POST() schedule.after(3600, "f") end function f() end`
	s := open(t, "a.lua", script, "b.lua", script, "c.lua", script, "d.lua", script)
	for _, object := range []id.Object{"a", "b", "d"} {
		if _, err := s.parts.Kernel.Invoke(t.Context(), model.Call{Object: object, Method: "POST"}); err != nil {
			t.Fatal(err)
		}
	}
	s.parts.Jobs.Store = damagedState{s.store}
	got := ""
	for q := (storage.ObjectsQuery{Limit: 1}); ; {
		page, more, err := s.parts.Jobs.Summaries(t.Context(), q, "")
		if err != nil || len(page) != 1 {
			t.Fatal(page, err)
		}
		q.After = page[0].Object
		got += fmt.Sprintf("%s %s %s; ", page[0].Object, page[0].State, page[0].Reason)
		if !more {
			break
		}
	}
	if want := "a stopped The state cannot be read.; b waiting ; d waiting ; "; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
