package transport

import (
	"cmp"
	"fmt"
	"net/http"
)

// Response is a fully buffered response from the station.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
}

// Do sends r to the station and buffers the response, for protocols that cannot stream. If the response is aborted or
// its body exceeds limit bytes, Do discards the response and returns status 502 with the reason in the body.
func Do(station http.Handler, r *http.Request, limit int) (res Response) {
	w := &collector{limit: limit, response: Response{Header: http.Header{}}}
	defer func() {
		switch p := recover(); {
		case w.full:
			res = failed("The response exceeds this transport's limit of %d bytes.", limit)
		case p == http.ErrAbortHandler: //nolint:errorlint // the panic value is never wrapped
			res = failed("The station aborted the response.")
		case p != nil:
			panic(p)
		}
	}()
	station.ServeHTTP(w, r)
	w.response.Status = cmp.Or(w.response.Status, http.StatusOK)
	return w.response
}

func failed(format string, args ...any) Response {
	header := http.Header{"Content-Type": {"text/plain; charset=utf-8"}}
	return Response{Status: http.StatusBadGateway, Header: header, Body: fmt.Appendf(nil, format, args...)}
}

// collector is an http.ResponseWriter that buffers the response.
type collector struct {
	response Response
	limit    int
	full     bool
}

func (c *collector) Header() http.Header { return c.response.Header }

func (c *collector) WriteHeader(status int) {
	if status >= 200 { // ignore informational responses
		c.response.Status = cmp.Or(c.response.Status, status)
	}
}

func (c *collector) Write(b []byte) (int, error) {
	c.WriteHeader(http.StatusOK)
	c.full = c.full || len(c.response.Body)+len(b) > c.limit
	if c.full {
		return 0, fmt.Errorf("response exceeds %d bytes", c.limit)
	}
	c.response.Body = append(c.response.Body, b...)
	return len(b), nil
}
