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

// plan is what one random request and its handler do. The client sends it as a header.
type plan struct {
	number           int
	body, read       int // bytes of the request's, and those that the handler wants
	answer           int // bytes
	length, flushes  bool
	chunked, expects bool
	breaks           bool // the handler breaks off the answer
	leaves           int  // bytes of the answer after which the client leaves; -1 for a client that stays
}

func randomPlan(random *rand.Rand, number int) plan {
	size := func() int { return max(0, sizes[random.IntN(len(sizes)-1)]-random.IntN(3)*random.IntN(40_000)) }
	p := plan{
		number: number, body: size(), answer: size(), leaves: -1,
		length: random.IntN(2) == 0, flushes: random.IntN(8) == 0, chunked: random.IntN(3) == 0, expects: random.IntN(8) == 0, breaks: random.IntN(16) == 0,
	}
	if p.read = p.body + 1; random.IntN(3) == 0 {
		p.read = random.IntN(2) * random.IntN(p.body+1)
	}
	p.breaks = p.breaks && p.answer > 0
	if random.IntN(16) == 0 {
		p.leaves = random.IntN(p.answer + 1)
	}
	return p
}

func (p plan) header() string {
	return fmt.Sprint(p.number, p.body, p.read, p.answer, p.length, p.flushes, p.breaks)
}

func planOf(header string) (p plan, err error) {
	_, err = fmt.Sscan(header, &p.number, &p.body, &p.read, &p.answer, &p.length, &p.flushes, &p.breaks)
	return p, err
}

// textOf gives n bytes that no other number has.
func textOf(number, n int) []byte {
	line := fmt.Appendf(nil, "%d;", number)
	return bytes.Repeat(line, n/len(line)+1)[:n]
}

// serve does what the plan says, and checks what arrives of the body.
func (p plan) serve(w http.ResponseWriter, r *http.Request) error {
	got, err := io.ReadAll(io.LimitReader(r.Body, int64(p.read)))
	if want := textOf(p.number, p.body)[:min(p.read, p.body)]; err == nil && !bytes.Equal(got, want) {
		return fmt.Errorf("request %d: %d bytes arrive, want %d", p.number, len(got), len(want))
	}
	w.Header().Set("X-Number", strconv.Itoa(p.number))
	if p.length {
		w.Header().Set("Content-Length", strconv.Itoa(p.answer))
	}
	text := textOf(-p.number, p.answer)
	if p.breaks {
		text = text[:p.answer/2]
	}
	for piece := range slices.Chunk(text, 50_000) {
		if _, err := w.Write(piece); err != nil {
			panic(http.ErrAbortHandler)
		}
		if p.flushes {
			_ = http.NewResponseController(w).Flush() // the next Write fails too
		}
	}
	if p.breaks {
		panic(http.ErrAbortHandler)
	}
	return nil
}

// ask sends the request, and checks its answer. Some requests may get none.
func (p plan) ask(ctx context.Context, c *http.Client, url string) error {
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
		if p.breaks {
			return nil
		}
		return fmt.Errorf("%+v: %w", p, err)
	}
	defer res.Body.Close() //nolint:errcheck // it was read, or is to be broken off
	if got := res.Header.Get("X-Number"); got != strconv.Itoa(p.number) {
		return fmt.Errorf("%+v gets the answer of %q", p, got)
	}
	want := textOf(-p.number, p.answer)
	if p.leaves >= 0 {
		want = want[:p.leaves]
		got := make([]byte, p.leaves)
		if _, err := io.ReadFull(res.Body, got); err == nil && !bytes.Equal(got, want) {
			return fmt.Errorf("%+v gets another answer", p)
		}
		return nil
	}
	got, err := io.ReadAll(res.Body)
	switch {
	case p.breaks && err == nil:
		return fmt.Errorf("%+v looks whole", p)
	case p.breaks:
		return nil
	case err != nil:
		return fmt.Errorf("%+v: %w", p, err)
	case !bytes.Equal(got, want):
		return fmt.Errorf("%+v gets %d bytes, or others", p, len(got))
	}
	return nil
}

// TestRandomRequests: whatever clients and handlers do, on connections that are used again,
// nobody gets the answer of another request, or half a one that looks whole.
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
				if err := randomPlan(random, client*1_000_000+i).ask(ctx, srv.Client(), srv.URL); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	if err := ctx.Err(); errors.Is(err, context.DeadlineExceeded) {
		t.Error("some request got no answer")
	}
}
