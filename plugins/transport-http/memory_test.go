package transporthttp

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
)

// TestBudget checks that greedy addresses are limited one by one and together, and leave room for an ordinary request.
func TestBudget(t *testing.T) {
	b := newBudget(maxConns, clientConns)
	var conns []*conn
	for address := netip.MustParseAddr("192.0.2.1"); len(conns) < 100; address = address.Next() {
		c := &conn{client: address}
		for c.charged <= clientMemory && b.add(c, 64<<10, refuseAt) == nil {
			continue
		}
		if c.charged < ordinaryCost || c.charged > clientMemory || b.used > sharedMemory {
			t.Fatalf("%v holds %d bytes, and all clients share %d", address, c.charged, b.used)
		}
		conns = append(conns, c)
	}
	if err := b.add(&conn{client: conns[0].client}, ordinaryCost, refuseAt); err == nil || err.HTTPStatus() != http.StatusTooManyRequests {
		t.Errorf("another connection from a greedy address got %v, want a 429", err)
	}
	for _, c := range conns {
		_ = b.add(c, -c.charged, refuseAt)
	}
	if b.used != 0 || len(b.clients) > 0 {
		t.Errorf("%d bytes are still charged: %v", b.used, b.clients)
	}
}

// TestExcessStreamsAreRefused checks that requests beyond the budget get a response, and that the budget recovers.
func TestExcessStreamsAreRefused(t *testing.T) {
	withTLS(t, nil, slowStation, func(t *testing.T, s *tlsTransport) {
		conns := []*http.ClientConn{s.connect(2), s.connect(2), s.connect(2)}
		target := "/slow?" + strings.Repeat(",", 3000)
		var served [2]atomic.Int64
		for round := range served {
			var all sync.WaitGroup
			for i := range 200 {
				all.Go(func() {
					res, err := send(conns[i%len(conns)], target, nil)
					if err != nil {
						t.Error(err)
						return
					}
					defer res.Body.Close() //nolint:errcheck // read-only
					body, _ := io.ReadAll(res.Body)
					if res.StatusCode == http.StatusOK {
						served[round].Add(1)
					} else if res.StatusCode != http.StatusServiceUnavailable || !bytes.Contains(body, []byte(`"code":"unavailable"`)) {
						t.Errorf("got %s %s, want 200 or 503", res.Status, body)
					}
				})
				time.Sleep(time.Millisecond)
			}
			all.Wait()
			synctest.Wait()
		}
		if first, second := served[0].Load(), served[1].Load(); first < 100 || first == 200 || second < first-1 {
			t.Errorf("%d and then %d of 200 requests were served, want the same part twice", first, second)
		}
	})
}

// TestChargesDoNotAccumulate checks that uploads and canceled requests leave no charge on a long-lived connection.
func TestChargesDoNotAccumulate(t *testing.T) {
	var seen atomic.Pointer[conn]
	station := func(w http.ResponseWriter, r *http.Request) {
		seen.Store(connOf(r))
		slowStation(w, r)
	}
	for _, version := range []int{1, 2} {
		withTLS(t, nil, station, func(t *testing.T, s *tlsTransport) {
			client := s.connect(version)
			for range 20 {
				if version == 2 {
					res, err := send(client, "/events", nil)
					if err != nil {
						t.Fatal(err)
					}
					_ = res.Body.Close()
					synctest.Wait()
				}
				if err := complete(client, "/?"+strings.Repeat(",", 500), strings.NewReader(strings.Repeat("x", 50_000))); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
			}
			c := seen.Load()
			if c.charged > connCost+tlsCost+streamCost {
				t.Errorf("HTTP/%d: an idle connection is charged %d bytes", version, c.charged)
			}
			_ = client.Close()
			time.Sleep(time.Minute)
			synctest.Wait()
			if c.charged != 0 {
				t.Errorf("HTTP/%d: a closed connection is charged %d bytes", version, c.charged)
			}
		})
	}
}

// TestMeterCannotBeEvaded checks the header blocks after which net/http would accept requests that the meter does not see.
func TestMeterCannotBeEvaded(t *testing.T) {
	const get = "\x82\x87\x84"
	for name, c := range map[string]struct {
		stream  uint32
		flags   http2.Flags
		payload string
		allowed bool
	}{
		"next request":     {7, 0, get, true},
		"trailers":         {5, 0, "\x00\x01a\x01b", true},
		"lower stream ID":  {3, 0, get, false},
		"same stream ID":   {5, 0, get, false},
		"bad Huffman code": {7, 0, get + "\x00\x01a\x84\xff\xff\xff\xff", false},
		"too much padding": {7, http2.FlagHeadersPadded, "\xff" + get, false},
	} {
		var data bytes.Buffer
		w := http2.NewFramer(&data, nil)
		_ = w.WriteRawFrame(http2.FrameHeaders, http2.FlagHeadersEndHeaders, 5, []byte(get))
		_ = w.WriteRawFrame(http2.FrameHeaders, http2.FlagHeadersEndHeaders|c.flags, c.stream, []byte(c.payload))
		if got := newFrameMeter(func(int) bool { return true }).received(data.Bytes()); got != c.allowed {
			t.Errorf("%s: the connection may continue: %v, want %v", name, got, c.allowed)
		}
	}
}

// TestResetKeepsTheBodyCharged checks that the window update that follows a reset does not refund a body that is still queued.
func TestResetKeepsTheBodyCharged(t *testing.T) {
	const size = 16_000
	m := newFrameMeter(func(int) bool { return true })
	var in, out bytes.Buffer
	client, server := http2.NewFramer(&in, nil), http2.NewFramer(&out, nil)
	_ = client.WriteRawFrame(http2.FrameHeaders, http2.FlagHeadersEndHeaders, 1, []byte("\x83\x87\x84"))
	_ = client.WriteData(1, false, make([]byte, size))
	_ = client.WriteRSTStream(1, http2.ErrCodeCancel)
	_ = server.WriteWindowUpdate(0, 1<<20)
	_ = server.WriteWindowUpdate(0, size)
	m.received(in.Bytes())
	m.sent(out.Bytes())
	if got := m.cost(); got < streamCost+size {
		t.Errorf("got a cost of %d bytes, want at least %d", got, streamCost+size)
	}
}

// TestResetDiscardsTheBody checks that a handler that outlives its HTTP/2 stream does not keep the unread body in memory.
func TestResetDiscardsTheBody(t *testing.T) {
	kept := make(chan int64, 1)
	station := func(_ http.ResponseWriter, r *http.Request) {
		time.Sleep(2 * time.Second)
		n, _ := io.Copy(io.Discard, r.Body)
		kept <- n
	}
	withTLS(t, nil, station, func(t *testing.T, s *tlsTransport) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		r, _ := http.NewRequestWithContext(ctx, http.MethodPost, "https://a.example/", bytes.NewReader(make([]byte, 100_000)))
		if res, err := s.connect(2).RoundTrip(r); err == nil {
			t.Fatal("the request was not canceled", res.Body.Close())
		}
	})
	if n := <-kept; n > 0 {
		t.Errorf("the handler still had %d bytes", n)
	}
}

// FuzzFrameScanner checks that frameScanner agrees with http2.Framer, however the input is split.
func FuzzFrameScanner(f *testing.F) {
	var seed bytes.Buffer
	w := http2.NewFramer(&seed, nil)
	_ = w.WriteSettings()
	_ = w.WriteHeaders(http2.HeadersFrameParam{
		StreamID: 1, BlockFragment: []byte("first"), PadLength: 3, Priority: http2.PriorityParam{Weight: 1},
	})
	_ = w.WriteContinuation(1, true, []byte("second"))
	_ = w.WriteData(1, true, []byte("body"))
	for _, size := range []uint8{0, 4, 9, 255} {
		f.Add(seed.Bytes(), size)
	}
	f.Fuzz(func(t *testing.T, data []byte, size uint8) {
		type scanned struct {
			stream   uint32
			kind     http2.FrameType
			fragment string
		}
		var (
			scanner  frameScanner
			got      []scanned
			fragment string
		)
		for piece := range slices.Chunk(data, int(size)+1) {
			scanner.scan(piece, func(b []byte) { fragment += string(b) }, func(f *frame) {
				got, fragment = append(got, scanned{f.stream(), f.kind(), fragment}), ""
			})
		}
		r := http2.NewFramer(nil, bytes.NewReader(data))
		r.SetMaxReadFrameSize(16 << 10)
		for i := 0; ; i++ {
			next, err := r.ReadFrame()
			if err != nil {
				return
			}
			want := scanned{stream: next.Header().StreamID, kind: next.Header().Type}
			if h, ok := next.(interface{ HeaderBlockFragment() []byte }); ok && want.kind != http2.FramePushPromise {
				want.fragment = string(h.HeaderBlockFragment())
			}
			if i >= len(got) || got[i] != want {
				t.Fatalf("frame %d should be %v in %v", i, want, got)
			}
		}
	})
}
