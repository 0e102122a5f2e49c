package rpc

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// loop is a cluster in which the station "here" also plays all others.
type loop struct {
	hops int // how often a request for an object is passed on before it reaches the home
	lost int // bytes that are cut from the end of each response

	flushed bool
}

func (l *loop) endpoint() (e *Endpoint) {
	e = New("here", func(w http.ResponseWriter, r *http.Request, _ id.Station) error {
		response := httptest.NewRecorder()
		e.Serve(response, r, "caller")
		l.flushed = l.flushed || response.Flushed
		response.Body.Truncate(response.Body.Len() - l.lost)
		if _, err := io.Copy(w, iotest.OneByteReader(response.Body)); err != nil || l.lost > 0 {
			panic(http.ErrAbortHandler)
		}
		return nil
	})
	e.Route = func(context.Context, id.Object) (home id.Station, done func(), err error) {
		if l.hops > 0 {
			home = "other"
		}
		l.hops--
		return home, func() {}, nil
	}
	return e
}

func TestStreamToObject(t *testing.T) {
	echo := func(_ context.Context, object id.Object, q string, body io.Reader, emit func(string)) error {
		text, err := io.ReadAll(body)
		emit(string(object) + q)
		emit(string(text))
		return cmp.Or(err, error(errs.New(errs.Conflict, "refused", "No.")))
	}
	for l, want := range map[*loop]string{
		{}:                  "oq {body refused",
		{hops: maxHops}:     "oq {body refused",
		{hops: math.MaxInt}: " home_unknown",
		{hops: 1, lost: 5}:  "oq {body outcome_unknown",
	} {
		got, remote := "", l.hops == maxHops
		err := RegisterStream(l.endpoint(), "/echo", echo)(t.Context(), "o", "q", strings.NewReader(" {body"), func(s string) { got += s })
		if got += " " + errs.From(err).CodeOf(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		if remote && !l.flushed {
			t.Error("the results were not sent at once")
		}
	}
}

func TestFuncToStation(t *testing.T) {
	l := &loop{}
	echo := Register(l.endpoint(), "/echo", func(_ context.Context, from id.Station, q json.RawMessage) (string, error) {
		return string(from) + string(q), nil
	})
	for to, want := range map[id.Station]string{"here": `here"<&>"`, "other": `caller"<&>"`} {
		if got, err := echo(t.Context(), to, json.RawMessage(`"<&>"`)); got != want || err != nil {
			t.Errorf("%s: got %s, %v, want %s", to, got, err, want)
		}
	}
	if l.flushed {
		t.Error("a small response was flushed, which costs a connection")
	}
}

func TestResultCannotBeEncoded(t *testing.T) {
	call := Register(new(loop).endpoint(), "/nan", func(context.Context, id.Station, bool) (float64, error) { return math.NaN(), nil })
	if _, err := call(t.Context(), "other", true); !errs.Is(err, errs.Unknown) {
		t.Errorf("got %v, want errs.Unknown", err)
	}
}

func TestDownload(t *testing.T) {
	open := func(_ context.Context, _ id.Station, name string) (io.ReadCloser, error) {
		var content io.Reader = strings.NewReader(name)
		switch name {
		case "missing":
			return nil, errs.New(errs.NotFound, "", "No such file.")
		case "damaged":
			content = io.MultiReader(content, iotest.ErrReader(errs.Wrap(errs.Corrupt, "test", io.EOF, "Damaged.")))
		}
		return io.NopCloser(content), nil
	}
	if _, err := RegisterDownload(new(loop).endpoint(), "/open", open)(t.Context(), "other", "missing"); !errs.Is(err, errs.NotFound) {
		t.Errorf("missing content: got %v, want errs.NotFound", err)
	}
	for name, want := range map[string]errs.Kind{"damaged": errs.Corrupt, "cut off": errs.Unknown} {
		l := &loop{}
		if name == "cut off" {
			l.lost = 1
		}
		r, err := RegisterDownload(l.endpoint(), "/open", open)(t.Context(), "other", name)
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(r)
		if err = errors.Join(err, r.Close()); string(got) != name || !errs.Is(err, want) {
			t.Errorf("%s: got %q, %v, want %v", name, got, err, want)
		}
	}
}

// FuzzFrames checks that no request or response makes a station panic or allocate what a length claims.
func FuzzFrames(f *testing.F) {
	f.Add("h\x00\x00\x00\x00\x00\x00\x00\x02{}v\x00\x00\x00\x00\x00\x00\x00\x011")
	f.Add("v\xff\xff\xff\xff\xff\xff\xff\xff")
	f.Add("h\x00\x00\xff\xff\xff\xff\xff\xff")
	f.Fuzz(func(t *testing.T, frames string) {
		e := New("here", func(w http.ResponseWriter, _ *http.Request, _ id.Station) error {
			_, err := io.WriteString(w, frames)
			return err
		})
		e.Route = func(context.Context, id.Object) (id.Station, func(), error) { return "", func() {}, nil }
		call := Register(e, "/f", func(_ context.Context, _ id.Station, q int) (int, error) { return q, nil })
		_, _ = call(t.Context(), "there", 1) // any outcome is valid
		e.Serve(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/f", strings.NewReader(frames)), "there")
	})
}
