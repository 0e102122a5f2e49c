package server

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Operators neither see nor change the station's own keys with those of an object, however they ask.
func TestReservedKeys(t *testing.T) {
	b := newBench(t, "a.lua", `
function POST() state.set("k", 1) for n = 1, 3 do schedule.after(3600, "f", nil, { name = "job " .. n }) end end
function f() end`)
	if _, err := b.Invoke(t.Context(), model.Call{Object: "a", Method: "POST", Caller: operator}); err != nil {
		t.Fatal(err)
	}
	stored, err := b.store.State(t.Context(), storage.StateQuery{Object: "a", Prefix: jobs.Reserved, Limit: 9})
	if err != nil || len(stored.Items) != 3 {
		t.Fatal(stored, err)
	}
	key := stored.Items[0].Key
	for _, q := range []model.StateQuery{{}, {Prefix: jobs.Reserved}, {Prefix: key, Limit: 1}, {After: key}, {Prefix: jobs.Reserved, After: key}} {
		q.Object = "a"
		page, more, err := b.State(t.Context(), q)
		if len(page) > 1 || len(page) == 1 && page[0].Key != "k" || more || err != nil {
			t.Errorf("%+v gives %+v %v %v", q, page, more, err)
		}
	}
	_, err = b.SetState(t.Context(), model.StateChange{Object: "a", Key: key, Value: []byte("1")})
	fails(t, "to set a job", err, errs.Invalid, "bad_key")
	fails(t, "to delete a job", b.DeleteState(t.Context(), model.StateChange{Object: "a", Key: key}), errs.Invalid, "bad_key")
	m, err := b.Metadata(t.Context(), operator, "a")
	if err != nil || strings.Join(m.Keys, " ") != "k" {
		t.Errorf("the metadata has the keys %q, %v", m.Keys, err)
	}
	l, err := b.ObjectJobs(t.Context(), "a")
	if err != nil || l.Waiting != 3 || l.Jobs[0].Name != "job 1" {
		t.Errorf("%+v %v", l, err)
	}
}

type damaged struct{ Store }

func (d damaged) State(ctx context.Context, q storage.StateQuery) (storage.StatePage, error) {
	if q.Object == "a" {
		return storage.StatePage{}, errs.New(errs.Corrupt, "", "The state cannot be read.")
	}
	return d.Store.State(ctx, q)
}

// All objects with jobs are listed, page by page, and a damaged one hides no other.
func TestJobs(t *testing.T) {
	script := `function POST() schedule.after(3600, "f") end function f() end`
	b := newBench(t, "a.lua", script, "b.lua", script, "c.lua", script, "d.lua", script)
	for _, object := range []id.Object{"a", "b", "d"} {
		if _, err := b.Invoke(t.Context(), model.Call{Object: object, Method: "POST", Caller: operator}); err != nil {
			t.Fatal(err)
		}
	}
	b.store = damaged{b.store}
	got := ""
	for q := (storage.ObjectsQuery{Limit: 1}); ; {
		page, more, err := b.Jobs(t.Context(), q)
		if err != nil || len(page) != 1 {
			t.Fatal(page, err)
		}
		q.After = page[0].Object
		got += fmt.Sprintf("%s %s %s; ", page[0].Object, page[0].State, page[0].Why)
		if !more {
			break
		}
	}
	if want := "a stopped The state cannot be read.; b waiting ; d waiting ; "; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
