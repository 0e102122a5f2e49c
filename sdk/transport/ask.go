package transport

import (
	"cmp"
	"fmt"
	"net/http"
)

// Answer is a fully buffered response from the station.
type Answer struct {
	Status int
	Header http.Header
	Body   []byte
}

// Ask sends r to the station and buffers the response, for protocols that cannot stream. If the response is aborted or
// its body exceeds limit bytes, Ask discards it and returns status 502 with the reason in the body.
func Ask(station http.Handler, r *http.Request, limit int) (a Answer) {
	w := &collector{limit: limit, answer: Answer{Header: http.Header{}}}
	defer func() {
		switch p := recover(); {
		case w.full:
			a = failed("The answer has more than %d bytes, which is too much for this transport.", limit)
		case p == http.ErrAbortHandler: //nolint:errorlint // the panic value is never wrapped
			a = failed("The station broke off its answer.")
		case p != nil:
			panic(p)
		}
	}()
	station.ServeHTTP(w, r)
	w.answer.Status = cmp.Or(w.answer.Status, http.StatusOK)
	return w.answer
}

func failed(format string, args ...any) Answer {
	header := http.Header{"Content-Type": {"text/plain; charset=utf-8"}}
	return Answer{Status: http.StatusBadGateway, Header: header, Body: fmt.Appendf(nil, format, args...)}
}

// collector is an http.ResponseWriter that buffers the response.
type collector struct {
	answer Answer
	limit  int
	full   bool
}

func (c *collector) Header() http.Header { return c.answer.Header }

func (c *collector) WriteHeader(status int) {
	if status >= 200 { // ignore informational responses
		c.answer.Status = cmp.Or(c.answer.Status, status)
	}
}

func (c *collector) Write(b []byte) (int, error) {
	c.WriteHeader(http.StatusOK)
	if c.full = c.full || len(c.answer.Body)+len(b) > c.limit; c.full {
		return 0, fmt.Errorf("the answer has more than %d bytes", c.limit)
	}
	c.answer.Body = append(c.answer.Body, b...)
	return len(b), nil
}
