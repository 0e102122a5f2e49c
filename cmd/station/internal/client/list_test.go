package client

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/internal/cli"
)

// TestListPagination checks that every output format prints all pages of a list, up to the limit. JSON output merges
// them into one response.
func TestListPagination(t *testing.T) {
	const all = 5
	var sent []string // elements
	pages := 0
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		from, _ := strconv.Atoi(q.Get("cursor")) // 0 for the first page
		size := all                              // without a limit, the whole list is one page
		if limit, err := strconv.Atoi(q.Get("limit")); err == nil {
			size = min(limit, 2)
		}
		kind, element := "objects", `{"object_id":"e%d"}`
		switch {
		case strings.HasSuffix(r.URL.Path, "/state/rows"):
			kind, element = "rows", `{"key":"e%d","value":"<&>"}`
		case strings.HasSuffix(r.URL.Path, "/files"):
			kind, element = "files", `{"name":"e%d"}`
		case strings.HasSuffix(r.URL.Path, "/versions"):
			kind, element = "versions", `{"version_id":%d}`
		}
		var page []string
		for i := from; i < min(from+size, all); i++ {
			page = append(page, fmt.Sprintf(element, i))
		}
		body := fmt.Sprintf(`{"status":"ok","%s":[%s],"count":%d`, kind, strings.Join(page, ","), len(page))
		if next := from + len(page); next < all {
			body += fmt.Sprintf(`,"next_cursor":"%d"`, next)
		}
		sent = append(sent, page...)
		pages++
		fmt.Fprint(w, body+"}")
	}))
	t.Cleanup(srv.Close)
	counts := map[string]int{
		"ls": 5, "state ls x -n 0": 5, "files ls x": 5,
		"versions x -n 0": 5, "versions x -n 3": 3, "versions x -n 200": 5,
	}
	for command, want := range counts {
		for _, f := range cli.Formats {
			var out, stderr bytes.Buffer
			sent, pages = nil, 0
			args := append(strings.Fields(command), "-o", f, "--url", srv.URL)
			if code := execute(t, args, &out, &stderr); code != cli.OK {
				t.Errorf("station %v: exit code %d, %s", args, code, stderr.String())
			}
			wantPages := 1
			if strings.Contains(command, "-n") {
				wantPages = (want + 1) / 2
			}
			if pages != wantPages {
				t.Errorf("station %v requested %d pages, want %d", args, pages, wantPages)
			}
			if f == cli.JSON {
				var body struct{ Count int }
				err := json.Unmarshal(out.Bytes(), &body)
				if err != nil || body.Count != want || !strings.Contains(out.String(), strings.Join(sent, ",")) {
					t.Errorf("station %v printed %s, want %d items", args, out.String(), want)
				}
			} else if rows := strings.Count(out.String(), "\n") - 1; rows != want {
				t.Errorf("station %v printed %d rows, want %d:\n%s", args, rows, want, out.String())
			}
		}
	}
}

// TestBrokenPages checks that a page without a list, or an error on a later page, fails the command.
func TestBrokenPages(t *testing.T) {
	pages := 0
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasPrefix(r.URL.Path, "/none"):
			fmt.Fprint(w, `{"status":"ok","count":0}`)
		case r.URL.Query().Get("cursor") == "":
			fmt.Fprint(w, `{"status":"ok","versions":[],"next_cursor":"a"}`)
		default:
			pages++
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprint(w, `{"status":"error","error":"It is gone.","code":"no_such_object"}`)
		}
	}))
	t.Cleanup(srv.Close)
	for base, want := range map[string]int{srv.URL: cli.NotFound, srv.URL + "/none": cli.Unreachable} {
		var out, stderr bytes.Buffer
		if code := execute(t, []string{"versions", "x", "-o", "json", "--url", base}, &out, &stderr); code != want {
			t.Errorf("%s: exit code %d, want %d: %s", base, code, want, stderr.String())
		}
	}
	if pages != 1 {
		t.Errorf("the second page was requested %d times, want 1", pages)
	}
}

// TestDurationCell checks that durations are rounded for display.
func TestDurationCell(t *testing.T) {
	for seconds, want := range map[string]string{"0": "0s", "0.012": "12ms", "3.4449": "3.4s", "125.2": "2m5s", "90000": "25h0m0s"} {
		if got := cell("lag_seconds", json.RawMessage(seconds)); got != want {
			t.Errorf("cell(%s) = %q, want %q", seconds, got, want)
		}
	}
}

// TestWord checks that field values are printed readably, even if their JSON has HTML escapes.
func TestWord(t *testing.T) {
	for value, want := range map[string]string{
		`"one"`:       "one",
		`""`:          `""`,
		`"two words"`: `"two words"`,
		`{"a":1}`:     `{"a":1}`,
		`"to \u003cann@example.com\u003e \u0026 all"`: `"to <ann@example.com> & all"`,
	} {
		if got := word(json.RawMessage(value)); got != want {
			t.Errorf("word(%s) = %s, want %s", value, got, want)
		}
	}
}
