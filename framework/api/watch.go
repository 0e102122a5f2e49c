package api

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/events"
	"github.com/dbbasic/station/framework/services/readset"
	"github.com/dbbasic/station/sdk/transport"
)

// liveQueryHeader distinguishes a live query from a subscription. The guard's station needs it, because the instance may run elsewhere.
const liveQueryHeader = "X-Station-Live-Query"

// wantsStream reports whether a request asks for events. It becomes a live query if its route returns an ordinary response.
func wantsStream(r *http.Request) bool {
	asks := transport.IsWebSocket(r) || strings.HasPrefix(first(r, "Accept"), "text/event-stream")
	return asks && r.Method == http.MethodGet && !hasBody(r)
}

// describesBody reports whether a header applies only to the first result of a live query.
func describesBody(f model.Field) bool {
	return f.Name == "Etag" || f.Name == "Last-Modified" || strings.HasPrefix(f.Name, "Content-")
}

// rerun implements readset.InvokeFunc.
func (x invoker) rerun(ctx context.Context, c model.Call) (_ model.Result, err error) {
	if x.req.Guard.Absent != "" && !x.req.stillUnguarded(ctx, x.req.sites) {
		return model.Result{}, context.Canceled
	}
	c.Header = x.headers()
	c.Query, err = parseFields(c.RawQuery, "query")
	if err != nil {
		return model.Result{}, err
	}
	return x.runner.Invoke(ctx, c)
}

// sendResults sends a live query's later results, and pings, until the stream ends. The route does not run while a client stalls a write.
func (x dispatcher) sendResults(ctx context.Context, w *readset.Watch) {
	ctx, cancel := context.WithTimeout(ctx, events.MinLifetime+rand.N(events.MinLifetime))
	defer cancel()
	var err error
	results := make(chan []byte, 1)
	next := func() {
		var data []byte
		data, err = w.Next(ctx)
		results <- data
	}
	go next()
	for pings := time.Tick(events.PingInterval); ; {
		select {
		case <-pings:
			if !x.sendEvent(events.Ping) {
				return
			}
		case data := <-results:
			if errors.Is(err, context.Canceled) { // the route is not at fault, so events.js need not back off
				x.sendEvent(events.Ping)
			}
			if err != nil || x.reserveEvent(data) != nil || !x.sendEvent(events.Message("", data)) {
				return
			}
			go next()
		}
	}
}

// guardedResponse is the http.ResponseWriter of a mounted instance. If the response is a live query, it reruns the guard after each change
// to the guard's read set, and before each write. Otherwise, a result could overtake the loss of access.
type guardedResponse struct {
	http.ResponseWriter
	guard    *readset.Watch
	admitted context.Context
	revoke   func()
	live     bool
	started  bool // the guard's first run covers the first write
}

// WriteHeader implements http.ResponseWriter.
func (w *guardedResponse) WriteHeader(status int) {
	w.live = w.Header()[liveQueryHeader] != nil
	w.ResponseWriter.WriteHeader(status)
	if !w.live {
		w.guard.Close()
		return
	}
	go func() {
		_, _ = w.guard.Next(w.admitted) // it returns only errors, and the kernel has logged those of the script
		w.revoke()
	}()
}

// Write implements http.ResponseWriter.
func (w *guardedResponse) Write(b []byte) (int, error) {
	if w.live && w.started && !bytes.Equal(b, events.Ping) {
		if _, err := w.guard.Refresh(w.admitted); err != nil {
			return 0, err
		}
	}
	w.started = true
	return w.ResponseWriter.Write(b)
}

// Unwrap gives an http.ResponseController access to the connection.
func (w *guardedResponse) Unwrap() http.ResponseWriter { return w.ResponseWriter }
