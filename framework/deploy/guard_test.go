package deploy_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/cluster/membership"
	"github.com/dbbasic/station/framework/deploy"
	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestProblemCount(t *testing.T) {
	testenv.Parallel(t)
	all := files{}
	for i := range 120 {
		all[fmt.Sprintf("t%d.lua", i)] = `object.migrations = { "m" } function m() error("boom") end function GET() end`
	}
	p := newStation(t).plan(deploy.Request{Files: all})
	want(t, "listed problems", len(p.Problems), 100)
	want(t, "all problems", p.ProblemCount, 120)
}

// homeDown is a cluster in which no object's home responds.
type homeDown struct{ membership.Cluster }

func (homeDown) Elsewhere(id.Object) id.Station { return "there" }

func TestGuardWithoutTheHome(t *testing.T) {
	testenv.Parallel(t)
	s := newStation(t)
	o := s.Deploy.Options
	o.Cluster, o.RPC = homeDown{}, rpc.New("here", func(http.ResponseWriter, *http.Request, id.Station) error {
		return errs.New(errs.Unavailable, "", "No response.")
	})
	s.Deploy = deploy.New(o)
	s.deploy(deploy.Request{Files: files{"a.lua": returns("old")}})
	s.deploy(deploy.Request{Files: files{"a.lua": `object.migrations = { "m" } function m() end function GET() end`}})
	_, _, err := s.Deploy.Rollback(t.Context(), sources.Publication{Object: "a"}, 1, false)
	wantCode(t, err, "past_migration")
	_, notes, err := s.Deploy.Rollback(t.Context(), sources.Publication{Object: "a"}, 1, true)
	must(t, err)
	if !strings.Contains(fmt.Sprint(notes), "the request to the home failed: No response.") {
		t.Errorf("got the notes %v, want a warning about the home", notes)
	}
}
