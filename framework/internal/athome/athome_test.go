package athome

import (
	"cmp"
	"context"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// detour is a cluster in which a request is passed on a number of times before it reaches the home.
type detour struct {
	hops    int
	handler http.Handler
	lost    int // bytes that are cut from the end of each response
}

func (d *detour) Route(context.Context, id.Object) (home id.Station, done func(), err error) {
	if d.hops > 0 {
		home = "other"
	}
	d.hops--
	return home, func() {}, nil
}

func (d *detour) Handle(_ string, h http.Handler) { d.handler = h }

func (d *detour) Post(ctx context.Context, _ id.Station, path string, body io.Reader) (io.ReadCloser, error) {
	w := httptest.NewRecorder()
	d.handler.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodPost, path, body))
	w.Body.Truncate(w.Body.Len() - d.lost)
	return io.NopCloser(w.Body), nil
}

func TestOperation(t *testing.T) {
	echo := func(_ context.Context, object id.Object, q string, body io.Reader, emit func(string)) error {
		text, err := io.ReadAll(body)
		emit(string(object) + q)
		emit(string(text))
		return cmp.Or(err, error(errs.New(errs.Conflict, "refused", "No.")))
	}
	for homes, want := range map[*detour]string{
		{}:                  "oq {body refused",
		{hops: maxHops}:     "oq {body refused",
		{hops: math.MaxInt}: " home_unknown",
		{hops: 1, lost: 5}:  "oq {body outcome_unknown",
	} {
		got := ""
		err := Register(homes, "/echo", echo)(t.Context(), "o", "q", strings.NewReader(" {body"), func(s string) { got += s })
		if got += " " + errs.From(err).CodeOf(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
