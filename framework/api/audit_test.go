package api

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/access/audit"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// withSilentPeer returns a reader for a cluster whose only peer does not respond.
func withSilentPeer(r audit.Reader, local id.Station) audit.Reader {
	peers := rpc.New(local, func(http.ResponseWriter, *http.Request, id.Station) error {
		return errs.New(errs.Unavailable, "", "The station is not responding.")
	})
	return audit.NewReader(r.Local, nil, func() []id.Station { return []id.Station{local, "silent"} }, peers)
}

// auditEntries returns the entries that match a query, oldest first.
func (s *station) auditEntries(query string) []apitypes.AuditEntry {
	s.t.Helper()
	var page apitypes.AuditPage
	got := s.do("GET", "/api/audit?order=asc&"+query, "")
	if err := json.Unmarshal([]byte(got.body), &page); err != nil || got.StatusCode != 200 {
		s.t.Fatalf("reading the audit trail: %d %s", got.StatusCode, got.body)
	}
	return page.Entries
}

// wantAudit checks the entries that match a query. Each line in want lists the non-empty fields of one entry.
func (s *station) wantAudit(query string, want ...string) {
	s.t.Helper()
	var got []string
	for _, e := range s.auditEntries(query) {
		fields := []string{e.Actor, e.Via, e.Action, string(e.ObjectID), e.Target, e.Detail, e.Outcome, e.Code}
		got = append(got, strings.Join(slices.DeleteFunc(fields, func(f string) bool { return f == "" }), " "))
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("the audit trail for %q is\n%s\nwant\n%s", query, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// TestAuditCoversOperations checks that every mutating operation in the table records exactly one entry and that reads record none.
func TestAuditCoversOperations(t *testing.T) {
	s := open(t, "a.lua", echo)
	for i, op := range operations {
		if op.timeout == endless {
			continue
		}
		method, target, _ := strings.Cut(fillPath(op.pattern), " ")
		requestID := "op-" + itoa(i)
		s.do(method, target, "", "X-Request-Id: "+requestID)
		want := 0
		if method != "GET" && !op.readOnly || op.pattern == "GET /api/cluster/token" {
			want = 1
		}
		if got := s.auditEntries("request_id=" + requestID); len(got) != want {
			t.Errorf("%s left the entries %+v, want %d", op.pattern, got, want)
		}
	}
}

// TestAuditNewOperation checks that a new operation is recorded without needing any audit code, even if its handler panics.
func TestAuditNewOperation(t *testing.T) {
	s := open(t, "a.lua", echo)
	const path = objectPath + "/things/{thing}"
	op := &operation{pattern: "PUT " + path, needs: write}
	op.serve = returns(func(x objectHandler, _ context.Context, _ id.Object, _ args) (*apitypes.OK, error) {
		if x.req.r.PathValue("thing") == "bug" {
			panic("a bug")
		}
		return &apitypes.OK{}, nil
	})
	l := s.Handler.(*frontend)
	l.routes = append(l.routes, &route{path: path, ops: map[string]*operation{"PUT": op}})
	s.do("PUT", "/api/objects/a/things/red", "")
	s.do("PUT", "/api/objects/a/things/bug", "")
	s.wantAudit("", "operator local "+op.pattern+" a red ok", "operator local "+op.pattern+" a bug unknown internal")
}

// TestAuditEntries checks the recorded actors and actions. It also checks that entries survive a crash and the deletion of their object or
// token.
func TestAuditEntries(t *testing.T) {
	s := open(t, "a.lua", echo, "b.lua", echo)
	secret := s.newToken("ann", "deploy", "a")
	ann := bearer(secret)
	s.do("PUT", "/api/objects/a/state?key=k", `"private value"`, ann)
	s.do("PUT", "/api/objects/a/files/docs/x.txt", "private content", ann)
	s.do("PUT", "/objects/a?source=true", `{"code": "function POST() return 'private code' end"}`, ann, asJSON)
	s.do("POST", "/objects/a", `{"action": "rollback", "version_id": 1}`, ann, asJSON)
	s.do("PUT", "/api/objects/b/state?key=k", "1", ann)
	s.do("POST", "/api/objects/a/rollback", `{"version_id": 9}`, ann)
	s.do("POST", "/api/login", `{"token": "`+secret+`"}`, atDomain, fromConsole)
	s.do("DELETE", "/api/tokens/"+secret, "") // the secret instead of the name

	s.do("POST", "/objects/a", "", ann)
	s.do("DELETE", "/api/objects/a", "", atDomain).wantError(t, 401, "unauthorized")
	s.do("DELETE", "/api/objects/a", "", bearer("station_wrong")).wantError(t, 401, "invalid_token")
	s.do("POST", "/api/login", `{"token": "station_wrong"}`, atDomain, fromConsole).wantError(t, 401, "invalid_token")
	s.do("GET", "/api/audit", "", ann).wantError(t, 403, "missing_right")

	s.do("DELETE", "/api/objects/a", "", ann)
	s.do("DELETE", "/api/me/token", "", ann)
	s.restart("")
	s.wantAudit("",
		"operator local token.create ann can deploy, only a ok",
		"ann token state.set a k ok",
		"ann token file.put a docs/x.txt ok",
		"ann token source.save a version 2 ok",
		"ann token source.rollback a version 3, a copy of version 1 ok",
		"ann token state.set b k denied out_of_scope",
		"ann token source.rollback a failed no_such_version",
		"ann session token.login ok",
		"operator local token.revoke station_… failed no_such_token",
		"ann token object.delete a ok",
		"ann token token.revoke ann ok")
	s.wantAudit("object=a&action=source&outcome=ok&q=COPY", "ann token source.rollback a version 3, a copy of version 1 ok")
	if body := s.do("GET", "/api/audit", "").body; strings.Contains(body, "private") || strings.Contains(body, secret) {
		t.Errorf("the audit trail contains a value or a secret: %s", body)
	}
	s.do("GET", "/api/objects/station.internal.audit/state", "").wantError(t, 400, "bad_object_id")
}

// TestVersionAuthor checks that a client cannot choose the author of a version.
func TestVersionAuthor(t *testing.T) {
	s := open(t, "a.lua", echo)
	ann := bearer(s.newToken("ann", "deploy", ""))
	s.do("PUT", "/api/objects/a/source", `{"code": "function POST() end", "author": "bob"}`, ann)
	s.do("POST", "/objects/a?action=rollback&version_id=1&author=bob", "", ann)
	s.do("POST", "/api/objects/a/rollback", `{"version_id": 2, "author": "ann"}`)
	var list apitypes.VersionList
	must(t, json.Unmarshal([]byte(s.do("GET", "/api/objects/a/versions", "").body), &list))
	got := convertAll(list.Versions, func(v *apitypes.Version) string { return v.Author })
	if want := []string{"operator", "ann", "ann", "station"}; !slices.Equal(got, want) {
		t.Errorf("the authors are %q, want %q", got, want)
	}
	for _, name := range []string{"operator", "station"} {
		s.do("POST", "/api/tokens", `{"name": "`+name+`", "can": ["deploy"]}`).wantError(t, 400, "bad_token_spec")
	}
}

// TestAuditFileEditedWhileStopped checks that an edit is recorded only once, even though the file is read at every startup.
func TestAuditFileEditedWhileStopped(t *testing.T) {
	s := open(t, "a.lua", echo)
	s.restart("", "a.lua", "function GET() end")
	s.restart("")
	s.wantAudit("", "station file source.save a a.lua version 2 ok")
}

// TestAuditForwarded checks that a forwarded request is recorded only by the station that produces the response.
func TestAuditForwarded(t *testing.T) {
	c := newFakeCluster(t, []id.Station{"a", "b"}, "there.lua", echo)
	c.move("there", "b")
	a, b := c.stations["a"], c.stations["b"]
	ann := bearer(a.newToken("ann", "write", ""))
	a.do("PUT", "/api/objects/there/state?key=k", "1", ann).wantFrom(t, "b", "a")
	a.do("PUT", "/api/objects/there/state?key=k", "{", ann).wantFrom(t, "b", "a")
	a.do("POST", "/api/objects/there/calls", "{}", ann).wantFrom(t, "a", "")
	a.wantAudit("actor=ann", "ann token object.call there denied missing_right")
	b.wantAudit("client=127.0.0.1", "ann token state.set there k ok", "ann token state.set there k failed bad_json")

	must(t, c.peers["b"].Close())
	a.do("DELETE", "/api/objects/there/state?key=k", "", ann).wantFrom(t, "a", "")
	if got := a.auditEntries("action=state.delete"); len(got) != 1 || got[0].Outcome == "ok" {
		t.Errorf("a request for an unreachable home left the entries %+v, want one that is not ok", got)
	}
}
