package dispatch_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/dbbasic/station/framework/dispatch"
	"github.com/dbbasic/station/framework/host"
	"github.com/dbbasic/station/sdk/errs"
)

// TestFailuresAreBounded: an object that always fails does not fill the station's log, nor hide others.
func TestFailuresAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStation(t, dispatch.DefaultLimits(), nil)
		var log bytes.Buffer
		s.Log = slog.New(slog.NewTextHandler(&log, nil))
		s.put(t, "often", counter)
		s.put(t, "once", counter)
		for range 100 {
			if _, err := s.call("often", "POST"); err == nil {
				t.Fatal("the script did not fail")
			}
		}
		if _, err := s.call("once", "POST"); err == nil {
			t.Fatal("the script did not fail")
		}
		often, once := strings.Count(log.String(), "object=often"), strings.Count(log.String(), "object=once")
		if often != 10 || once != 1 {
			t.Errorf("%d and %d failures are told", often, once)
		}
	})
}

// TestFailuresTellNoPasswords: a script quotes what a visitor has typed. Who typed it reads that, and no log and no list has it.
func TestFailuresTellNoPasswords(t *testing.T) {
	s := newStation(t, dispatch.DefaultLimits(), nil)
	var log bytes.Buffer
	s.Log = slog.New(slog.NewTextHandler(&log, nil))
	s.put(t, "a", `
function GET(request) fail(422, "unknown", "Nobody has the password " .. request.password) end
function POST(request) error("nobody has " .. request.password) end
function PUT(request) state.set(request.password, print) end`)
	for _, method := range []string{"GET", "POST", "PUT"} {
		if _, err := s.call("a", method, host.Field{Name: "password", Value: "open-sesame"}); method != "PUT" && !strings.Contains(errs.From(err).Text(), "open-sesame") {
			t.Errorf("the caller of %s reads %v", method, err)
		}
	}
	calls, err := s.RecentCalls("a", "")
	if err != nil || len(calls) != 3 {
		t.Fatal(calls, err)
	}
	all := log.String() + fmt.Sprintf("%+v %+v", calls, s.logs(t, "a"))
	if strings.Contains(all, "open-sesame") || !strings.Contains(log.String(), "nobody has …") || !strings.Contains(all, "Nobody has the password …") {
		t.Errorf("there is %s", all)
	}
}
