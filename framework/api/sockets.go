package api

import (
	"crypto/subtle"
	"net/http"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/events"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/transport"
)

const (
	messagesPerRequest = 20 // an address may send this many times as many WebSocket messages as requests
	closeAttempts      = 10 // attempts to call a close function while its object is busy, one second apart
)

// isSocketMessage reports whether a request carries a WebSocket message; see transport.ListenerHeader.
func isSocketMessage(r *http.Request) bool {
	return r.Method == http.MethodPost && r.Header[transport.ListenerHeader] != nil
}

// isInsecureSocket reports whether a page that was loaded over HTTP uses a WebSocket over HTTPS. senderOf cannot tell, because
// Chromium sends no Fetch Metadata for a WebSocket.
func (x *exchange) isInsecureSocket() bool {
	return x.Secure && strings.HasPrefix(first(x.r, "Origin"), "http:") && (transport.IsWebSocket(x.r) || isSocketMessage(x.r))
}

// isForeignSocket reports whether another site opens a WebSocket although applyCORS has not allowed its origin. Browsers leave this check
// to the server.
func (x *exchange) isForeignSocket() bool {
	return x.Sender != sameOrigin && transport.IsWebSocket(x.r) && x.w.Header()["Access-Control-Allow-Origin"] == nil
}

// socketSecret returns the value of transport.ListenerHeader for a listener.
func socketSecret(object id.Object, l *events.Listener) string {
	return string(object) + " " + l.ID + " " + l.Secret
}

// receiveMessage calls a listener's message function. The secret alone selects and authorizes the call, so a message never reaches a route.
func (x dispatcher) receiveMessage() error {
	secret := first(x.r, transport.ListenerHeader)
	name, rest, _ := strings.Cut(secret, " ")
	listenerID, _, _ := strings.Cut(rest, " ")
	object, err := id.ParseObject(name)
	if err != nil {
		return model.ErrListenerClosed
	}
	done, err := x.holdOrForward(object)
	if done == nil {
		return err
	}
	defer done()
	found := x.Kernel.Listeners(object, listenerID)
	if len(found) != 1 || subtle.ConstantTimeCompare([]byte(secret), []byte(socketSecret(object, found[0]))) != 1 {
		return model.ErrListenerClosed
	}
	calls := invoker{}.bind(x.exchange, x.components)
	c, err := calls.listenerCall(object, model.SocketMethod, found[0])
	if err != nil {
		return err
	}
	if err := x.readContent(&c, c.Type); err != nil {
		return err
	}
	x.invoked = true
	c.From.Calls.Lock()
	defer c.From.Calls.Unlock()
	ctx, cancel := x.detached()
	defer cancel()
	if _, err := calls.callObject(ctx, &c); err != nil {
		return err
	}
	x.send(http.StatusAccepted, nil)
	return nil
}

// listenerCall returns a call to one of a listener's functions, without its body. It parses the request again, because a stream must not
// keep the call that opened it: the parsed fields can take many times the memory that the transport has charged for them.
func (x invoker) listenerCall(object id.Object, method string, from *events.Listener) (model.Call, error) {
	query, err := parseFields(x.req.r.URL.RawQuery, "query")
	return model.ListenerCall(x.newCall(object, query), method, from, nil), err
}

// unsubscribe ends a subscription, after any running message, and returns once its close function has run.
func (x dispatcher) unsubscribe(object id.Object, l *events.Listener) {
	l.Calls.Lock()
	defer l.Calls.Unlock()
	l.Depart(func() {
		if err := x.callClose(object, l); err != nil {
			x.log.Warn("cannot call the close function of a listener", "object", object, "error", err)
		}
	})
}

// endStream is like unsubscribe, but does not wait for a close function, so that the client can reconnect. The listener counts toward the
// limits until that function has run, which bounds the backlog. An expired listener makes room for its successor instead, and lingers.
func (x dispatcher) endStream(object id.Object, l *events.Listener, expired bool, release func()) {
	switch {
	case expired:
		release()
		time.AfterFunc(events.Linger, func() { x.unsubscribe(object, l) })
	case l.OnClose == "":
		x.unsubscribe(object, l)
		release()
	default:
		go func() {
			defer release()
			x.unsubscribe(object, l)
		}()
	}
}

// callClose calls a close function, unless the object has stopped running on this station. The request may have ended.
func (x dispatcher) callClose(object id.Object, l *events.Listener) error {
	c, err := invoker{}.bind(x.exchange, x.components).listenerCall(object, model.CloseMethod, l)
	if err != nil {
		return err
	}
	c.RequestID = id.NewRequest()
	ctx, cancel := x.detached()
	defer cancel()
	for attempt := 1; x.stopped.Err() == nil && x.Cluster.Elsewhere(object) == ""; attempt++ {
		_, err := x.runner.Invoke(ctx, c)
		if !errs.Is(err, errs.Busy) && !errs.Is(err, errs.Unavailable) {
			return nil // the kernel logs a script's failure
		}
		if attempt == closeAttempts {
			return err
		}
		timeutil.Sleep(x.stopped, time.Second)
	}
	return nil
}
