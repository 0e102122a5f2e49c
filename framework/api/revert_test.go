package api

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/framework/services/revert"
	"github.com/dbbasic/station/sdk/id"
)

// setMarker marks a migration as done without running it.
func (s *station) setMarker(object id.Object, name string) {
	s.t.Helper()
	k := s.Handler.(*frontend).Kernel
	must(s.t, k.Update(context.Background(), object, "", model.Normal, func(_ context.Context, tx kernel.Tx) error {
		return tx.Set(migration.Key(name), migration.Marker{Done: true, Batches: 1}.Value())
	}))
}

// succeed sends a request and decodes its successful response.
func succeed[T any](s *station, method, target string, headers ...string) (response T) {
	s.t.Helper()
	body := s.do(method, target, "", headers...).body
	if !strings.HasPrefix(body, `{"status":"ok"`) {
		s.t.Fatalf("%s %s: %s", method, target, body)
	}
	must(s.t, json.Unmarshal([]byte(body), &response))
	return response
}

const fillScript = `function POST(request)
  for i = 1, tonumber(request.keys) do state.set("k" .. i, string.rep("x", tonumber(request.size or 1))) end
end`

// TestHistoryPages checks that paging through the history or a preview returns each item exactly once, even if large values shorten a page.
func TestHistoryPages(t *testing.T) {
	s := open(t, "a.lua", fillScript)
	s.do("POST", "/objects/a?keys=25", "").want(t, 204, "")
	s.do("POST", "/objects/a?keys=20&size=250000", "").want(t, 204, "")

	seen := map[string]bool{}
	for cursor := ""; ; {
		page := succeed[apitypes.HistoryPage](s, "GET", "/api/objects/a/history?limit=18"+cursor)
		if cursor == "" && (page.Count >= 18 || page.Changes[0].Key != "k1" || page.Changes[0].Before == nil) {
			t.Errorf("the first page has %d changes, and starts with %q", page.Count, page.Changes[0].Key)
		}
		for _, c := range page.Changes {
			if name := c.RequestID + c.Key; seen[name] {
				t.Errorf("%s was listed twice", name)
			}
			seen[c.RequestID+c.Key] = true
		}
		if page.NextCursor == "" {
			break
		}
		cursor = "&cursor=" + page.NextCursor
	}
	if len(seen) != 45 {
		t.Errorf("the history has %d changes, want 45", len(seen))
	}

	const undo = "/api/objects/a/history/undo?version=1&limit=10"
	page := succeed[apitypes.RevertPreview](s, "GET", undo)
	s.do("POST", "/objects/a?keys=30", "").want(t, 204, "")
	keys := map[string]bool{}
	for {
		for _, k := range append(page.Changes, page.Conflicts...) {
			keys[k.Key] = true
		}
		if page.NextCursor == "" {
			break
		}
		page = succeed[apitypes.RevertPreview](s, "GET", undo+"&preview="+page.Preview+"&cursor="+page.NextCursor)
	}
	if keys["k26"] || !keys["k25"] {
		t.Errorf("later pages do not adhere to the preview: %v", keys)
	}
}

func TestRevertRejectsBadRequests(t *testing.T) {
	s := open(t, "a.lua", fillScript)
	s.do("POST", "/objects/a?keys=1", "").want(t, 204, "")
	for request, code := range map[string]string{
		"GET ?cursor=AA":                           "bad_cursor",
		"GET ?since=2&until=1":                     "bad_parameter",
		"GET ?prefix=%00":                          "bad_key",
		"DELETE ":                                  "bad_parameter",
		"DELETE ?prefix=":                          "bad_parameter",
		"DELETE ?key=%00past":                      "bad_key",
		"DELETE ?key=k1&prefix=k":                  "bad_parameter",
		"GET /undo?version=1&cursor=AA":            "bad_cursor",
		"DELETE ?prefix=a&prefix=k":                "bad_parameter",
		"POST /undo?version=1&prefix=&prefix=k":    "bad_parameter",
		"POST /undo?version=1&skip_conflicts=true": "bad_parameter",
		"POST /undo":                               "bad_parameter",
		"POST /undo?version=1&request_id=r":        "bad_parameter",
		"POST /undo?version=1&field=":              "bad_parameter",
		"POST /undo?version=1&preview=x":           "bad_parameter",
		"POST /undo?version=1&at=1":                "unknown_parameter",
		"POST /undo?to=":                           "bad_parameter",
		"POST /undo?request_id=r&with_code=true":   "bad_parameter",
		"POST /undo?to=1&version=1":                "bad_parameter",
		"POST /undo?to=1&until=1":                  "bad_parameter",
		"POST /undo?to=14:04":                      "bad_parameter",
		"POST /undo?to=1&with_code=perhaps":        "bad_parameter",
		"POST /undo?to=2999-01-01T00:00:00Z":       "bad_parameter",
		"POST /undo?to=1&since=1":                  "bad_parameter",
		"POST /undo?to=1&request_id=r":             "bad_parameter",
	} {
		method, rest, _ := strings.Cut(request, " ")
		t.Run(request, func(t *testing.T) { s.do(method, "/api/objects/a/history"+rest, "").wantError(t, 400, code) })
	}
}

// TestUndoWithCode checks that rolling back requires the deploy right and does not overwrite a version that was saved after the preview.
func TestUndoWithCode(t *testing.T) {
	s := open(t, "a.lua", fillScript)
	s.do("POST", "/objects/a?keys=1", "").want(t, 204, "")
	undoTo := "/api/objects/a/history/undo?with_code=true&to=" + moment()
	save := func(n int) {
		s.do("PUT", "/api/objects/a/source", fmt.Sprintf(`{"code":"function GET() return %d end"}`, n))
	}
	save(2)
	writer := bearer(s.newToken("ann", "write", ""))
	s.do("POST", undoTo, "", writer).wantError(t, 403, "missing_right")

	preview := succeed[apitypes.RevertPreview](s, "GET", undoTo)
	save(3)
	s.do("POST", undoTo+"&preview="+url.QueryEscape(preview.Preview), "").wantError(t, 409, "preview_outdated")
	if done := succeed[apitypes.Reverted](s, "POST", undoTo); preview.CodeVersion != 1 || done.NewVersionID != 4 {
		t.Errorf("the preview names version %d, and the undo created version %d", preview.CodeVersion, done.NewVersionID)
	}
}

func TestInexactRestoreOffersTheMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, "a.lua", `function POST() state.incr("n") end function GET() return tostring(state.get("n")) end`)
		for range 20 { // from 00:00:04 to 00:01:20
			time.Sleep(4 * time.Second)
			s.do("POST", "/objects/a", "").want(t, 204, "")
		}
		const undoTo = "/api/objects/a/history/undo?to=2000-01-01T00:01:10Z"
		s.do("POST", undoTo, "").wantError(t, 409, "revert_conflict")
		next := succeed[apitypes.RevertPreview](s, "GET", undoTo).Alternatives[0]
		if want := "station undo a --to 2000-01-01T00:01:00Z"; next.Command != want {
			t.Errorf("got %q, want %q", next.Command, want)
		}
		succeed[apitypes.Reverted](s, "POST", "/api/objects/a/"+next.Path)
		s.wantBody("a", "15")
	})
}

func TestUndoClosesListeners(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, "news.lua", newsScript)
		s.do("POST", "/objects/news", `{"text": "a"}`).want(t, 204, "")
		stream := s.follow(t, "/objects/news")
		stream.want(event{name: "start", data: `{"count":1}`})
		succeed[apitypes.Reverted](s, "POST", "/api/objects/news/history/undo?version=1")
		stream.want(event{})
	})
}

func moment() string { return revert.Moment().UTC().Format(time.RFC3339Nano) }
