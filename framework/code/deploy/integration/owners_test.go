package integration_test

import (
	"fmt"
	"testing"

	"github.com/dbbasic/station/framework/code/deploy"
)

// TestBusyProject checks that one project's deployments do not push out another project's ownership or rollback.
func TestBusyProject(t *testing.T) {
	t.Parallel()
	s := newStation(t)
	for i := range 7 {
		s.deploy(deploy.Request{Project: "quiet", Files: files{"a.lua": returns(fmt.Sprint(i))}})
	}
	for i := range deploy.MaxKept {
		s.deploy(deploy.Request{Project: "busy", Files: files{"b.lua": returns(fmt.Sprint(i))}, Prune: true})
	}
	rollback := deploy.Request{Project: "quiet", Rollback: true}
	for i := range 5 {
		want(t, "rolls back", s.deploy(rollback).RollsBack, 7-i)
	}
	s.refuse(rollback, "nothing_to_roll_back")
	s.refuse(deploy.Request{Project: "busy", Files: files{"a.lua": returns("busy")}}, "deployment_conflict")
	s.refuse(deploy.Request{Files: files{"a.lua": returns("no project")}}, "deployment_conflict")
}
