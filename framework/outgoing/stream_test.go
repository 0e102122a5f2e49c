package outgoing

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"
)

const eventStream = "text/event-stream"

func itemsOf(r io.Reader, contentType string) (items []Item, err error) {
	err = ReadItems(r, contentType, func(item Item) { items = append(items, item) })
	return items, err
}

var eventCases = map[string][]Item{
	"data: a\n\ndata: b\r\n\r\ndata: c\r\rdata: d\r\n\n":                 {{"", "a"}, {"", "b"}, {"", "c"}, {"", "d"}},
	"data: a\r\ndata:b\rdata:  c\ndata\n\n":                              {{"", "a\nb\n c\n"}},
	"event: x\ndata: a: b\n\ndata:\n\n":                                  {{"x", "a: b"}, {"", ""}},
	": ping\n\nevent: x\n\nid: 1\nretry: 5\n\nData: a\ndata: b\n: c\n\n": {{"", "b"}},
	"\uFEFFdata: a\n\n\uFEFFdata: b\n\n":                                 {{"", "a"}},
	"data: ä\u2028\u0085\xff\n\n":                                        {{"", "ä\u2028\u0085\uFFFD"}},
	`{"error": 1}`:                                                       {{"", `{"error": 1}`}},
	"data: [DONE]":                                                       {{"", "[DONE]"}},
	"":                                                                   nil,
}

func TestReadItems(t *testing.T) {
	for body, want := range eventCases {
		got, err := itemsOf(iotest.OneByteReader(strings.NewReader(body)), "Text/Event-Stream; charset=utf-8")
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: got %q (%v), want %q", body, got, err, want)
		}
	}
	got, err := itemsOf(strings.NewReader("{}\r\n\n: a\nb\rc"), "application/x-ndjson")
	if err != nil || !slices.Equal(got, []Item{{"", "{}"}, {"", ": a"}, {"", "b\rc"}}) {
		t.Errorf("lines: got %q (%v)", got, err)
	}
	for _, body := range []string{"data: a\r\r", "data: a\n\ndata: b\n"} {
		got, err := itemsOf(io.MultiReader(strings.NewReader(body), iotest.ErrReader(io.ErrUnexpectedEOF)), eventStream)
		if err == nil || len(got) != 1 {
			t.Errorf("a stream that breaks after %q: got %q (%v)", body, got, err)
		}
	}
	if _, err := itemsOf(strings.NewReader("event: x\ndata: "+strings.Repeat("a", maxItem)+"\n\n"), eventStream); err != nil {
		t.Errorf("an event of the maximum size: %v", err)
	}
	for part, fits := range map[string]bool{"aaaa": false, "data: abc\n": false, ": ping\n": true} {
		if _, err := itemsOf(strings.NewReader(strings.Repeat(part, maxItem/3)), eventStream); (err == nil) != fits {
			t.Errorf("many times %q: %v", part, err)
		}
	}
}

// FuzzReadItems checks that the events do not depend on the line endings, and survive being written and parsed again.
func FuzzReadItems(f *testing.F) {
	for body := range eventCases {
		f.Add(body)
	}
	f.Fuzz(func(t *testing.T, body string) {
		body = body[:min(len(body), maxItem/4)]
		want, _ := itemsOf(strings.NewReader(body), eventStream)
		var written strings.Builder
		for _, item := range want {
			fmt.Fprintf(&written, "event: %s\ndata: %s\n\n", item.Event, strings.ReplaceAll(item.Data, "\n", "\ndata: "))
		}
		if !utf8.ValidString(written.String()) {
			t.Errorf("invalid UTF-8 in %q", want)
		}
		for _, end := range []string{"\n", "\r", "\r\n"} {
			for _, text := range []string{body, written.String()} {
				text = strings.NewReplacer("\r\n", end, "\r", end, "\n", end).Replace(text)
				got, err := itemsOf(iotest.OneByteReader(strings.NewReader(text)), eventStream)
				if err != nil || !slices.Equal(got, want) {
					t.Errorf("%q: got %q (%v), want %q", text, got, err, want)
				}
			}
		}
	})
}

// TestLargeItem checks that a stream holds a slot for large bodies only while it reads a large item.
func TestLargeItem(t *testing.T) {
	at, c := newTestServer(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, strings.Repeat("a", maxItem), "\nb\n") }, nil)
	var held []int
	slots := 0
	r := c.Do(t.Context(), &Request{
		Method: "GET", URL: Plain(at), Long: true,
		Stream: func(Item) { held = append(held, slots) },
		Large:  func(context.Context) (func(), bool) { slots++; return func() { slots-- }, true },
	})
	if r.BodyError != "" || !slices.Equal(held, []int{1, 0}) {
		t.Errorf("held %v slots: %+v", held, r)
	}
}

// TestHugeBody checks that the caller keeps the slot of a huge body, and that such a body barely grows when it is stored.
func TestHugeBody(t *testing.T) {
	for size, want := range map[int]int{hugeBody: 0, maxBody: 1} {
		at, c := newTestServer(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, strings.Repeat("<", size)) }, nil)
		slots, kept := 0, 0
		r := c.Do(t.Context(), &Request{
			Method: "GET", URL: Plain(at),
			Large: func(context.Context) (func(), bool) { slots++; return func() { slots-- }, true },
			Keep:  func(func()) { kept++ },
		})
		stored, err := r.Body.MarshalJSON()
		if err != nil || slots != want || kept != want || len(stored) > maxBody*3/2 {
			t.Errorf("%d bytes: %d slots are held, %d are kept, and %d bytes are stored (%v)", size, slots, kept, len(stored), err)
		}
	}
}
