package cluster

import (
	"bytes"
	"io"
	"slices"
	"testing"

	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestRequest(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	a.join()
	testenv.Until(a.t, "the stations are connected", a.reaches("station2"))
	if active := a.Active(); !slices.Equal(active, []id.Station{"station2"}) {
		t.Errorf("Active() = %q, want station2", active)
	}
	for _, request := range [][]byte{[]byte("\x00\xff"), bytes.Repeat([]byte("large"), 1<<18)} {
		echo, err := a.echo(t.Context(), "station2", request)
		if err != nil || string(echo) != "station1 "+string(request) {
			t.Errorf("echo = %.20q, %v", echo, err)
		}
	}
	if _, err := a.echo(t.Context(), "station2", nil); !errs.Is(err, errs.Conflict) {
		t.Errorf("handler error: got %v, want Conflict", err)
	}
	other := rpc.RegisterAction[id.Station, string](rpc.New("station1", a.send), "/test/other", nil)
	if err := other(t.Context(), "station2", ""); !errs.Is(err, errs.Unavailable) {
		t.Errorf("unknown path: got %v, want Unavailable", err)
	}
	if _, err := a.echo(t.Context(), "station3", nil); !errs.Is(err, errs.NotFound) {
		t.Errorf("unknown station: got %v, want NotFound", err)
	}
}

// TestRequestWhileStarting checks that a station that does not serve yet responds to heartbeats, but runs no feature's functions.
func TestRequestWhileStarting(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b := a.join()
	testenv.Until(a.t, "the stations are connected", a.reaches("station2"))
	b.service.Store(nil)
	if _, err := a.remote.hello(t.Context(), "station2", a.heartbeat(t.Context(), a.peer("station2"))); err != nil {
		t.Errorf("heartbeat: %v", err)
	}
	if _, err := a.echo(t.Context(), "station2", []byte("x")); !errs.Is(err, errs.Unavailable) {
		t.Errorf("echo: got %v, want Unavailable", err)
	}
}

func TestDownload(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	a.join()
	testenv.Until(a.t, "the stations are connected", a.reaches("station2"))
	for _, size := range []int{0, 1, 2 << 20} {
		f, err := a.zeros(t.Context(), "station2", size)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(f); err != nil || !bytes.Equal(got, make([]byte, size)) {
			t.Errorf("read %d of %d bytes, error %v", len(got), size, err)
		}
		if err := f.Close(); err != nil {
			t.Error(err)
		}
	}
	f, err := a.zeros(t.Context(), "station2", 32<<20)
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Error(err)
	}
	testenv.Until(a.t, "closing has ended the call", func() bool {
		l := a.peer("station2").rpcLink.Load()
		return l != nil && l.inFlight.Load() == 0
	})
}
