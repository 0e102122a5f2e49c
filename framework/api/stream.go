package api

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/internal/retryable"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/sdk/errs"
)

// streamPause is the delay before retrying a failed read. It is also used as the reconnection delay for EventSource clients.
const streamPause = time.Second

// stream sends Server-Sent Events until the client disconnects, the station stops or a permanent error occurs. read
// waits for the next events and returns a function that sends them.
func (x monitorHandler) stream(ctx context.Context, read func(context.Context) (send func() error, err error)) error {
	release, err := x.req.acquireSlot(streamSlots, streamsPerToken)
	if err != nil {
		return err
	}
	defer release()
	send, err := read(ctx)
	if err != nil {
		return err
	}
	x.req.startEventStream()
	if x.req.r.Method == http.MethodHead {
		return nil
	}
	x.req.event("retry: %d\n", streamPause.Milliseconds())
	for out := http.NewResponseController(x.req.w); ; send, err = read(ctx) {
		if err == nil {
			err = send()
		}
		stops := x.req.stopped.Err() != nil
		if stops {
			err = errs.New(errs.Unavailable, "stopping", "The station is stopping. Reconnect with the ID of the last event you received.")
		}
		if revoked := revocation(ctx); revoked != nil {
			stops, err = true, revoked
		}
		switch e := errs.From(err); {
		case !stops && ctx.Err() != nil: // the client has disconnected
			return nil
		case err == nil:
		case !stops && retryable.Read(err):
			x.req.event(": waiting: %s\n\n", e.CodeOf())
		default:
			x.req.logFailure(e, e.HTTPStatus())
			why, _ := encodeJSON(apitypes.Error{Status: "error", Message: e.Text(), Code: e.CodeOf()}) // encoding strings cannot fail
			x.req.event("event: end\ndata: %s\n", why)
			_ = out.Flush() // the client may have disconnected
			return nil
		}
		if out.Flush() != nil {
			return nil
		}
		if err != nil {
			timeutil.Sleep(ctx, streamPause)
		}
	}
}

// startEventStream writes the header of a stream of server-sent events.
func (x *exchange) startEventStream() {
	header := x.w.Header()
	header["Content-Type"] = []string{"text/event-stream"}
	header["Cache-Control"] = []string{"no-store, no-transform"} // a proxy that compresses the stream might buffer it
	header["X-Accel-Buffering"] = []string{"no"}                 // disables buffering in nginx
	x.headerSent = true
	x.w.WriteHeader(http.StatusOK)
}

// event writes all or part of an event. A disconnect is detected by the next flush.
func (x *exchange) event(format string, args ...any) { _, _ = fmt.Fprintf(x.w, format, args...) }
