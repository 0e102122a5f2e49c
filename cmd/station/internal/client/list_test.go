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

// TestListsArePrintedWhole: whatever a list is printed as, all its pages are, and no more than was
// asked for. As JSON they are one answer.
func TestListsArePrintedWhole(t *testing.T) {
	const all = 5
	var sent []string // elements
	pages := 0
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		from, _ := strconv.Atoi(q.Get("cursor")) // 0 for the first page
		size := all                              // of a page: what is asked for without a limit comes whole
		if limit, err := strconv.Atoi(q.Get("limit")); err == nil {
			size = min(limit, 2)
		}
		kind, open, shut, element := "objects", '[', ']', `{"object_id":"e%d"}`
		switch {
		case strings.HasSuffix(r.URL.Path, "/state"):
			kind, open, shut, element = "state", '{', '}', `"e%d":"<&>"`
		case strings.HasSuffix(r.URL.Path, "/files"):
			kind, element = "files", `{"name":"e%d"}`
		case strings.HasSuffix(r.URL.Path, "/versions"):
			kind, element = "versions", `{"version_id":%d}`
		}
		var page []string
		for i := from; i < min(from+size, all); i++ {
			page = append(page, fmt.Sprintf(element, i))
		}
		answer := fmt.Sprintf(`{"status":"ok","%s":%c%s%c,"count":%d`, kind, open, strings.Join(page, ","), shut, len(page))
		if next := from + len(page); next < all {
			answer += fmt.Sprintf(`,"next_cursor":"%d"`, next)
		}
		sent = append(sent, page...)
		pages++
		fmt.Fprint(w, answer+"}")
	}))
	t.Cleanup(srv.Close)
	for command, want := range map[string]int{"ls": 5, "state ls x": 5, "files ls x": 5, "versions x -n 0": 5, "versions x -n 3": 3, "versions x -n 200": 5} {
		for _, f := range cli.Formats {
			var out, fault bytes.Buffer
			sent, pages = nil, 0
			args := append(strings.Fields(command), "-o", f, "--url", srv.URL)
			if code := execute(t, args, &out, &fault); code != cli.OK {
				t.Errorf("station %v: exit code %d, %s", args, code, fault.String())
			}
			asked := 1
			if strings.Contains(command, "-n") {
				asked = (want + 1) / 2
			}
			if pages != asked {
				t.Errorf("station %v asks for %d pages, want %d", args, pages, asked)
			}
			if f == cli.JSON {
				var answer struct{ Count int }
				if err := json.Unmarshal(out.Bytes(), &answer); err != nil || answer.Count != want || !strings.Contains(out.String(), strings.Join(sent, ",")) {
					t.Errorf("station %v prints %s", args, out.String())
				}
			} else if rows := strings.Count(out.String(), "\n") - 1; rows != want {
				t.Errorf("station %v prints\n%s", args, out.String())
			}
		}
	}
}

// A page without its list, and an error behind the first page, are errors.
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
		var out, fault bytes.Buffer
		if code := execute(t, []string{"versions", "x", "-o", "json", "--url", base}, &out, &fault); code != want {
			t.Errorf("%s: exit code %d, want %d: %s", base, code, want, fault.String())
		}
	}
	if pages != 1 {
		t.Errorf("the second page was asked for %d times", pages)
	}
}

// TestLong: lags are printed as people say them.
func TestLong(t *testing.T) {
	for seconds, want := range map[string]string{"0": "0s", "0.012": "12ms", "3.4449": "3.4s", "125.2": "2m5s", "90000": "25h0m0s"} {
		if got := cell("lag_seconds", json.RawMessage(seconds)); got != want {
			t.Errorf("%s is %q, want %q", seconds, got, want)
		}
	}
}

// TestWord: people read the values of fields as they are, also those that the station logs itself, whose JSON is fit for HTML.
func TestWord(t *testing.T) {
	for value, want := range map[string]string{
		`"one"`: "one", `""`: `""`, `"two words"`: `"two words"`, `"to \u003cann@example.com\u003e \u0026 all"`: `"to <ann@example.com> & all"`, `{"a":1}`: `{"a":1}`,
	} {
		if got := word(json.RawMessage(value)); got != want {
			t.Errorf("%s is shown as %s, want %s", value, got, want)
		}
	}
}
