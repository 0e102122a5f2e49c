package pluginrpc_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/internal/pluginrpc"
)

func TestErrorRoundTrip(t *testing.T) {
	sent := &errs.Error{
		Kind: errs.Refused, Code: "no_way", Message: "not today", Status: 409, Line: 7, Traceback: "at 7", Allow: []string{"GET", "PUT"},
		RetryAfter: 3 * time.Second, Op: "test", Err: errors.New("the cause"),
	}
	got := errs.From(pluginrpc.FromStatus(pluginrpc.ToStatus(fmt.Errorf("wrapped: %w", sent))))
	if got.Err == nil || got.Err.Error() != "the cause" {
		t.Errorf("got cause %v, want it preserved", got.Err)
	}
	got.Err, sent.Err = nil, nil
	if d := cmp.Diff(sent, got); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

func TestEveryKindRoundTrips(t *testing.T) {
	for k := errs.Internal; k <= errs.Corrupt; k++ {
		err := pluginrpc.FromStatus(pluginrpc.ToStatus(errs.New(k, "", "text")))
		if errs.KindOf(err) != k || errs.From(err).Text() != "text" {
			t.Errorf("kind %v: got %v", k, err)
		}
	}
}

// TestForwardedErrorKeepsWrapper checks that an error that is received, wrapped and forwarded keeps the wrapper's kind and
// message.
func TestForwardedErrorKeepsWrapper(t *testing.T) {
	lost := pluginrpc.FromStatus(status.Error(codes.Unavailable, "the connection is gone"))
	for _, k := range []errs.Kind{errs.Unknown, errs.Timeout, errs.Conflict} {
		sent := errs.Wrap(k, "test", lost, "wrapper message")
		got := errs.From(pluginrpc.FromStatus(pluginrpc.ToStatus(sent)))
		if got.Kind != k || got.Text() != "wrapper message" || !pluginrpc.OutcomeKnown(got) {
			t.Errorf("kind %v: got %v %q, OutcomeKnown = %v", k, got.Kind, got.Text(), pluginrpc.OutcomeKnown(got))
		}
	}
}

// TestErrorTextNeedNotBeUTF8 checks that the kind survives when a script raises an error with arbitrary bytes.
func TestErrorTextNeedNotBeUTF8(t *testing.T) {
	err := pluginrpc.FromStatus(pluginrpc.ToStatus(&errs.Error{
		Kind: errs.Script, Code: "\xff", Message: "a\xffb", Traceback: "\xff", Op: "\xff", Allow: []string{"\xff"}, Err: errors.New("\xff"),
	}))
	if e := errs.From(err); e.Kind != errs.Script || e.Message != "a\xffb" {
		t.Errorf("got %+v, want the kind and message unchanged", e)
	}
}

func TestErrorsWithoutKind(t *testing.T) {
	for _, c := range []struct {
		err  error
		want errs.Kind
	}{
		{errors.New("plain"), errs.Internal},
		{context.DeadlineExceeded, errs.Timeout},
		{fmt.Errorf("wrapped: %w", context.Canceled), errs.Unavailable},
	} {
		if got := errs.KindOf(pluginrpc.FromStatus(pluginrpc.ToStatus(c.err))); got != c.want {
			t.Errorf("%v: got kind %v, want %v", c.err, got, c.want)
		}
	}
	for code, want := range map[codes.Code]errs.Kind{
		codes.Unavailable: errs.Unavailable, codes.Canceled: errs.Unavailable, codes.DeadlineExceeded: errs.Timeout,
		codes.ResourceExhausted: errs.TooLarge, codes.Unknown: errs.Internal,
	} {
		err := pluginrpc.FromStatus(status.Error(code, "from gRPC"))
		if errs.KindOf(err) != want || pluginrpc.OutcomeKnown(err) {
			t.Errorf("gRPC code %v: got kind %v, OutcomeKnown = %v; want %v, false",
				code, errs.KindOf(err), pluginrpc.OutcomeKnown(err), want)
		}
	}
	if pluginrpc.ToStatus(nil) != nil || pluginrpc.FromStatus(nil) != nil {
		t.Error("a nil error was converted to a non-nil one")
	}
}
