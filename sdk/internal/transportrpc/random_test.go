package transportrpc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/testenv"
)

// plan describes the behavior of one random request and its handler. The client sends the plan in a header.
type plan struct {
	number           int
	body, read       int // request body size, and how much of it the handler reads
	response         int // response body size
	length, flushes  bool
	chunked, expects bool
	aborts           bool // the handler aborts the response
	leaves           int  // response bytes after which the client disconnects; -1 if it stays connected
}

func randomPlan(random *rand.Rand, number int) plan {
	size := func() int { return max(0, sizes[random.IntN(len(sizes)-1)]-random.IntN(3)*random.IntN(40_000)) }
	p := plan{
		number: number, body: size(), response: size(), leaves: -1,
		length: random.IntN(2) == 0, flushes: random.IntN(8) == 0, chunked: random.IntN(3) == 0,
		expects: random.IntN(8) == 0, aborts: random.IntN(16) == 0,
	}
	p.read = p.body + 1
	if random.IntN(3) == 0 {
		p.read = random.IntN(2) * random.IntN(p.body+1)
	}
	p.aborts = p.aborts && p.response > 0
	if random.IntN(16) == 0 {
		p.leaves = random.IntN(p.response + 1)
	}
	return p
}

func (p plan) header() string {
	return fmt.Sprint(p.number, p.body, p.read, p.response, p.length, p.flushes, p.aborts)
}

func planOf(header string) (p plan, err error) {
	_, err = fmt.Sscan(header, &p.number, &p.body, &p.read, &p.response, &p.length, &p.flushes, &p.aborts)
	return p, err
}

// textOf returns n bytes of content that is unique to the given number.
func textOf(number, n int) []byte {
	line := fmt.Appendf(nil, "%d;", number)
	return bytes.Repeat(line, n/len(line)+1)[:n]
}

// serve verifies the request body and responds according to the plan.
func (p plan) serve(w http.ResponseWriter, r *http.Request) error {
	got, err := io.ReadAll(io.LimitReader(r.Body, int64(p.read)))
	if want := textOf(p.number, p.body)[:min(p.read, p.body)]; err == nil && !bytes.Equal(got, want) {
		return fmt.Errorf("request %d: wrong body: got %d bytes, want %d", p.number, len(got), len(want))
	}
	w.Header().Set("X-Number", strconv.Itoa(p.number))
	if p.length {
		w.Header().Set("Content-Length", strconv.Itoa(p.response))
	}
	text := textOf(-p.number, p.response)
	if p.aborts {
		text = text[:p.response/2]
	}
	for piece := range slices.Chunk(text, 50_000) {
		if _, err := w.Write(piece); err != nil {
			panic(http.ErrAbortHandler)
		}
		if p.flushes {
			_ = http.NewResponseController(w).Flush() // if this fails, the next Write will fail too
		}
	}
	if p.aborts {
		panic(http.ErrAbortHandler)
	}
	return nil
}

// send sends the request and verifies the response, unless the plan rules out a response.
func (p plan) send(ctx context.Context, c *http.Client, url string) error {
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(textOf(p.number, p.body)))
	if err != nil {
		return err
	}
	if p.chunked {
		r.ContentLength = -1
	}
	if p.expects {
		r.Header.Set("Expect", "100-continue")
	}
	r.Header.Set("X-Plan", p.header())
	res, err := c.Do(r)
	if err != nil {
		if p.aborts {
			return nil
		}
		return fmt.Errorf("%+v: %w", p, err)
	}
	defer res.Body.Close() //nolint:errcheck // the body is either fully read or abandoned
	if got := res.Header.Get("X-Number"); got != strconv.Itoa(p.number) {
		return fmt.Errorf("%+v: got the response to request %q", p, got)
	}
	want := textOf(-p.number, p.response)
	if p.leaves >= 0 {
		want = want[:p.leaves]
		got := make([]byte, p.leaves)
		if _, err := io.ReadFull(res.Body, got); err == nil && !bytes.Equal(got, want) {
			return fmt.Errorf("%+v: got the wrong response body", p)
		}
		return nil
	}
	got, err := io.ReadAll(res.Body)
	switch {
	case p.aborts && err == nil:
		return fmt.Errorf("%+v: an aborted response looks complete", p)
	case p.aborts:
		return nil
	case err != nil:
		return fmt.Errorf("%+v: %w", p, err)
	case !bytes.Equal(got, want):
		return fmt.Errorf("%+v: got the wrong response body (%d bytes)", p, len(got))
	}
	return nil
}

// TestRandomRequests checks that, on reused connections, a client never gets another request's response or a truncated
// response that looks complete.
func TestRandomRequests(t *testing.T) {
	srv := connectedServer(t, func(w http.ResponseWriter, r *http.Request) {
		p, err := planOf(r.Header.Get("X-Plan"))
		if err == nil {
			err = p.serve(w, r)
		}
		if err != nil {
			t.Error(err)
		}
	})
	srv.Client().Transport.(*http.Transport).ExpectContinueTimeout = time.Minute
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Size(testenv.Patience, time.Hour))
	defer cancel()
	var all sync.WaitGroup
	seed, requests := testenv.Seed(t), testenv.Size(30, 10_000) // for each client
	for client := range 16 {
		random := rand.New(rand.NewPCG(seed, uint64(client)))
		all.Go(func() {
			for i := 1; i <= requests; i++ {
				if err := randomPlan(random, client*1_000_000+i).send(ctx, srv.Client(), srv.URL); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	if err := ctx.Err(); errors.Is(err, context.DeadlineExceeded) {
		t.Error("timed out waiting for a response")
	}
}
