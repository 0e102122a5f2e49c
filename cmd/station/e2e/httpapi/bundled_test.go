//go:build slow || external || browser || soak

package httpapi_test

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// form is a valid request to an object, with the names of the fields that the object reads.
type form struct {
	object, method, fields string
	request                map[string]any
}

// TestBundledRefusals sends invalid values in every field of the bundled objects. Each response must be the object's own error message,
// and nothing may be stored.
func TestBundledRefusals(t *testing.T) {
	t.Parallel()
	s := stationtest.Start(t, t.TempDir())
	c := stationtest.NewClient(t)
	for _, post := range []struct {
		object  string
		request map[string]any
	}{
		{"tutorial_05_user_registry", map[string]any{"user_id": "ada", "email": "ada@example.com", "name": "Ada"}},
		{"tutorial_06_task_queue", map[string]any{"title": "Sweep"}},
	} {
		if a := s.CallBundled(c, "POST", post.object, "", post.request); a.Status != "ok" {
			t.Fatalf("%s: %d %s", post.object, a.Code, a.Body)
		}
	}
	forms := []form{
		{"tutorial_04_calculator", "GET", "a b operation", map[string]any{"a": 1, "b": 2, "operation": "add"}},
		{"tutorial_05_user_registry", "POST", "user_id email name",
			map[string]any{"user_id": "bob", "email": "bob@example.com", "name": "Bob"}},
		{"tutorial_05_user_registry", "GET", "user_id", nil},
		{"tutorial_05_user_registry", "GET", "after", nil},
		{"tutorial_05_user_registry", "PUT", "user_id email name", map[string]any{"user_id": "ada", "email": "a@b", "name": "A"}},
		{"tutorial_05_user_registry", "DELETE", "user_id", nil},
		{"tutorial_06_task_queue", "POST", "title priority description", map[string]any{"title": "x"}},
		{"tutorial_06_task_queue", "GET", "task_id", nil},
		{"tutorial_06_task_queue", "GET", "status priority", nil},
		{"tutorial_06_task_queue", "PUT", "task_id status", map[string]any{"task_id": 1, "status": "COMPLETED"}},
		{"tutorial_06_task_queue", "DELETE", "task_id", nil},
	}
	before := states(s, forms)
	sent := 0
	for _, f := range forms {
		for field := range strings.FieldsSeq(f.fields) {
			for _, hostile := range hostileValues {
				if f.accepts(field, hostile) {
					continue
				}
				query, body := f.with(t, field, hostile)
				a := s.CallBundled(c, f.method, f.object, query, body)
				sent++
				if a.Status != "error" || a.Message == "" || len(a.Body) > 1024 {
					t.Errorf("%s %s with %s=%.60v: %d %.200s", f.method, f.object, field, hostile, a.Code, a.Body)
				}
			}
		}
		unknownAction := `{"action":"destroy","op":"` + strings.Repeat("x", 4096) + `"}`
		for _, body := range []any{nil, "[]", "[1,2]", `"x"`, "5", "null", unknownAction} {
			a := s.CallBundled(c, f.method, f.object, "", body)
			sent++
			if a.Code != http.StatusOK || f.method != "GET" && a.Status != "error" {
				t.Errorf("%s %s with the body %.60v: %d %.200s", f.method, f.object, body, a.Code, a.Body)
			}
		}
	}
	for object, state := range states(s, forms) {
		if state != before[object] {
			t.Errorf("the state of %s changed from %.300s to %.300s", object, before[object], state)
		}
	}
	t.Logf("%d requests", sent)
	s.Shutdown()
}

// hostileValues are values that fields must reject. A string that starts with "?" is sent as a query parameter.
var hostileValues = []any{
	true, nil, []any{1}, map[string]any{"a": []any{map[string]any{}}}, -1.5, 1e300, "\x00", "?\x00", "a\u2028\x01b",
	strings.Repeat("ü", 60_000), "?" + strings.Repeat("x", 40_000),
}

// accepts reports whether one of hostileValues is actually valid for a field.
func (f form) accepts(field string, value any) bool {
	_, number := value.(float64)
	text, _ := value.(string)
	return number && (field == "a" || field == "b") || field == "content" && strings.HasPrefix(text, "?x")
}

// with returns the form's request with one field set to value.
func (f form) with(t *testing.T, field string, value any) (query string, body map[string]any) {
	t.Helper()
	body = map[string]any{}
	for k, v := range f.request {
		body[k] = v
	}
	if text, ok := value.(string); ok && strings.HasPrefix(text, "?") {
		delete(body, field)
		return "?" + url.Values{field: {text[1:]}}.Encode(), body
	}
	body[field] = value
	return "", body
}

// states returns the state of each object in forms, as JSON.
func states(s *stationtest.Station, forms []form) map[string]string {
	s.T.Helper()
	all := map[string]string{}
	for _, f := range forms {
		if all[f.object] == "" {
			var v json.RawMessage
			s.GetJSON("/api/objects/"+f.object+"/state", &v)
			all[f.object] = string(v)
		}
	}
	return all
}
