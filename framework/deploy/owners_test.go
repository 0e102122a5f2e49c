package deploy_test

import (
	"fmt"
	"testing"

	"github.com/dbbasic/station/framework/deploy"
)

// TestBusyProject checks that one project's deployments do not push out another project's ownership or undo.
func TestBusyProject(t *testing.T) {
	s := newStation(t)
	for i := range 7 {
		s.deploy(deploy.Request{Project: "quiet", Files: files{"a.lua": returns(fmt.Sprint(i))}})
	}
	for i := range deploy.MaxKept {
		s.deploy(deploy.Request{Project: "busy", Files: files{"b.lua": returns(fmt.Sprint(i))}, Prune: true})
	}
	undo := deploy.Request{Project: "quiet", Undo: true}
	for i := range 5 {
		want(t, "undoes", s.deploy(undo).Undoes, 7-i)
	}
	s.refuse(undo, "nothing_to_undo")
	s.refuse(deploy.Request{Project: "busy", Files: files{"a.lua": returns("busy")}}, "deployment_conflict")
	s.refuse(deploy.Request{Files: files{"a.lua": returns("no project")}}, "deployment_conflict")
}
