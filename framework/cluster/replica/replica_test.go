package replica_test

import (
	"fmt"
	"testing"

	"github.com/dbbasic/station/framework/cluster/replica"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/id"
)

func TestStatusIsBounded(t *testing.T) {
	exceptions := map[id.Object]replica.Condition{"damaged": {Damaged: true}}
	if s := replica.NewStatus(replica.Condition{}, exceptions); !s.Of("damaged").Damaged || s.Of("other").Damaged || s.IsFlawless() {
		t.Errorf("got %+v, want one damaged script", s)
	}
	for i := range 10_000 {
		exceptions[id.Object(fmt.Sprint("o", i))] = replica.Condition{Incomplete: true}
	}
	s := replica.NewStatus(replica.Condition{}, exceptions)
	if len(s.Exceptions) > 0 || s.Of("other") != (replica.Condition{Incomplete: true, Damaged: true}) {
		t.Errorf("got %d exceptions and the default %+v, want both faults for all scripts", len(s.Exceptions), s.Default)
	}
}

func TestAtRisk(t *testing.T) {
	complete, incomplete := replica.Status{}, replica.Status{Default: replica.Condition{Incomplete: true}}
	damaged := replica.Status{Default: replica.Condition{Damaged: true}}
	local := replica.Status{Default: replica.Condition{Damaged: true, DamagedLocally: true}}
	at := func(home id.Station) lineage.Ownership { return lineage.New(home, lineage.Ownership{}) }
	for name, c := range map[string]struct {
		script     lineage.Ownership
		reachable  bool
		old, other replica.Status
		want       bool
	}{
		"runs elsewhere":                       {at("other"), true, complete, complete, false},
		"its home has lost its storage":        {at("other"), true, complete, incomplete, true},
		"runs elsewhere, on a damaged replica": {at("other"), true, complete, damaged, true},
		"is damaged everywhere":                {at("other"), true, damaged, damaged, false},
		"has copied the station's loss":        {at("other"), true, local, damaged, false},
		"is damaged on both disks":             {at("other"), true, local, local, true},
		"still runs on the station":            {at("old"), true, complete, complete, true},
		"is still moving away":                 {at("old").MoveTo("other"), true, complete, complete, true},
		"is about to open on the station":      {at("other").MoveTo("old"), true, incomplete, complete, true},
		"has a dead home":                      {at("dead"), true, complete, complete, true},
		"has a dead home, and is not copied":   {at("dead").MoveTo("other"), true, incomplete, incomplete, false},
		"the station reports too many faults":  {at("old"), true, incomplete, complete, true},
		"the station is dead":                  {at("old"), false, complete, complete, false},
		"the only complete replica is dead":    {at("old").MoveTo("other"), false, complete, incomplete, true},
	} {
		r := replica.Removal{Station: "old", Reachable: c.reachable, Status: c.old, Others: map[id.Station]replica.Status{"other": c.other}}
		if got := r.AtRisk(map[id.Object]lineage.Ownership{"shop": c.script}); len(got) > 0 != c.want {
			t.Errorf("%s: got %q", name, got)
		}
	}
}
