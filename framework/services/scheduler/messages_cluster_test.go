package scheduler_test

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/messages"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// The links in this file lead to bugs that other systems had. Each test makes sure that the station does not have the same one.

// joinCluster makes another station the home of every receiver, and lets this station stand in for it. intercept decides what becomes of
// each batch, and handle passes the batch on.
func (n *network) joinCluster(intercept func(ctx context.Context, request []byte, handle func() error) error) {
	home := func(id.Object) id.Station { return "s2" }
	awaitReplica := func(_ context.Context, object id.Object) error {
		if n.lagging.Load() == object {
			return errs.New(errs.Unavailable, "", "No replica.")
		}
		return nil
	}
	transport := func(w http.ResponseWriter, r *http.Request, to id.Station) error {
		request, err := io.ReadAll(r.Body)
		if err != nil {
			return err
		}
		var response atomic.Pointer[bytes.Buffer]
		err = intercept(r.Context(), request, func() error {
			peer, courier := rpc.New(to, nil), n.courier
			courier.Kernel = n.run.dispatch
			courier.Connect(peer, home, awaitReplica)
			recorded := httptest.NewRecorder()
			peer.Serve(recorded, httptest.NewRequestWithContext(r.Context(), r.Method, r.URL.Path, bytes.NewReader(request)), "s1")
			response.Store(recorded.Body)
			return nil
		})
		if err == nil {
			_, err = response.Load().WriteTo(w)
		}
		return err
	}
	n.courier.Connect(rpc.New("s1", transport), home, awaitReplica)
}

// https://github.com/Particular/docs.particular.net/pull/3552
func TestConcurrentDuplicates(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		n.before = func(id.Object, int) { time.Sleep(time.Millisecond) }
		n.joinCluster(func(_ context.Context, _ []byte, handle func() error) error {
			other := make(chan error)
			go func() { other <- handle() }()
			if err := handle(); err != nil {
				t.Error(err)
			}
			return <-other
		})
		n.boot()
		n.send("a", "b", "reply", 1, 20)
		time.Sleep(time.Minute)
		n.expect("b", "a", numbers(1, 20))
		n.expect("a", "b", numbers(1, 20))
	})
}

// https://github.com/dotnet/orleans/issues/8327
func TestPeerNeverResponds(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		var requests atomic.Int64
		n.joinCluster(func(ctx context.Context, _ []byte, handle func() error) error {
			if err := handle(); err != nil || requests.Add(1) > 1 {
				return err
			}
			<-ctx.Done()
			return ctx.Err()
		})
		n.boot()
		n.send("a", "b", "note", 1, 3)
		time.Sleep(time.Minute)
		n.expect("b", "a", "1 2 3 ")
		n.expectEmpty("a")
	})
}

// TestDeliveryAwaitsReplicas checks that a message is applied only after its commit is replicated, and removed only after its effect is.
func TestDeliveryAwaitsReplicas(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		n.joinCluster(func(_ context.Context, _ []byte, handle func() error) error { return handle() })
		n.lagging.Store(id.Object("a"))
		n.boot()
		n.send("a", "b", "note", 1, 2)
		time.Sleep(time.Minute)
		n.expect("b", "a", "")
		n.lagging.Store(id.Object("b"))
		time.Sleep(time.Minute)
		if left := n.rows("a", keyspace.Outbox); len(left) != 2 {
			t.Errorf("%d messages are left, want 2", len(left))
		}
		n.lagging.Store(id.Object(""))
		time.Sleep(time.Hour)
		n.expect("b", "a", "1 2 ")
		n.expectEmpty("a")
	})
}

// TestLargeMessages checks that the size limit applies when a message is sent, that escaping does not inflate a message, and that
// batches are limited by size.
// https://github.com/fedify-dev/fedify/issues/958
// https://github.com/cloudflare/workerd/issues/6834
// https://github.com/cloudflare/workers-sdk/pull/14772
// https://github.com/Kilo-Org/cloud/pull/3911
func TestLargeMessages(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		limit := luahost.DefaultLimits().Value
		n.joinCluster(func(_ context.Context, request []byte, handle func() error) error {
			if len(request) > 1<<20+limit+overhead {
				t.Errorf("a batch has %d bytes", len(request))
			}
			return handle()
		})
		n.away.Store(true)
		n.boot()
		pad := limit - len(`{"n":10,"pad":""}`)
		err := n.post("a", "b", "note", 10, 10, pad+1)
		if err == nil || errs.From(err).CodeOf() != "value_limit" || !strings.Contains(err.Error(), "256 KiB") {
			t.Errorf("got %v, want value_limit", err)
		}
		n.check(n.post("a", "b", "note", 1, 20, pad))
		for _, row := range n.rows("a", keyspace.Outbox) {
			if len(row.Value) > limit+overhead {
				t.Errorf("a stored message has %d bytes", len(row.Value))
			}
		}
		n.away.Store(false)
		time.Sleep(time.Minute)
		n.expect("b", "a", numbers(1, 20))
	})
}

// TestForgedMessage checks that the receiver refuses handlers, tests and built-in functions, even if the sender did not check the name.
func TestForgedMessage(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		n.boot()
		for _, function := range []string{"PUT", "test_nothing", "tostring", "missing"} {
			m := messages.Message{Queue: "b", Stream: "a 1", Number: 1, Run: function, Value: []byte("{}")}
			_, err := n.run.dispatch.Invoke(t.Context(), model.MessageCall("a", &m))
			if err == nil || !strings.Contains(err.Error(), "has no global function "+function) {
				t.Errorf("%s: got %v", function, err)
			}
		}
		if receipts := n.rows("b", keyspace.Receipt); len(receipts) > 0 {
			t.Errorf("failed messages left receipts: %v", receipts)
		}
	})
}

// overhead is an upper bound on the size of an encoded message without its value, in bytes.
const overhead = 1 << 10
