package scripttest

import (
	"errors"
	"io"
	"strings"
	"testing/iotest"
	"time"

	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/framework/services/scheduler"
)

// stream is an open long request, which receives one item per second of the test's clock.
type stream struct {
	request  *scheduler.LongRequest
	items    []outgoing.Item
	response outgoing.Response // follows the last item
	due      uint64            // when the next item arrives, in Unix microseconds
}

// openStream starts passing the mock function's response to a long request.
func (s *station) openStream(l *scheduler.LongRequest, r outgoing.Response) {
	var items []outgoing.Item
	if l.Job.Chunk != "" && r.Failure() == "" {
		var body io.Reader = strings.NewReader(r.Body.String())
		if r.BodyError != "" {
			body = io.MultiReader(body, iotest.ErrReader(errors.New(r.BodyError)))
		}
		err := outgoing.ReadItems(body, r.Header["Content-Type"], func(item outgoing.Item) {
			if len(items) < int(l.Request.Timeout) {
				items = append(items, item)
			} else {
				r.BodyError = outgoing.LateBody
			}
		})
		if err != nil && r.BodyError != outgoing.LateBody {
			r.BodyError = err.Error()
		}
		r.Body = nil
	}
	r.LimitBody()
	s.continueStream(&stream{request: l, items: items, response: r}, nil)
}

// stepStream delivers the item that is due first.
func (s *station) stepStream() {
	next := s.streams[0]
	s.streams = s.streams[1:]
	err := next.request.Check(s.ctx)
	if err == nil {
		err = next.request.Apply(s.ctx, next.items[:1])
	}
	next.items = next.items[1:]
	s.continueStream(next, err)
}

// continueStream schedules a stream's next item, or finishes its request.
func (s *station) continueStream(open *stream, err error) {
	if err != nil || len(open.items) == 0 {
		open.request.Finish(s.ctx, open.response, err)
		return
	}
	open.due = uint64(s.Now().Add(time.Second).UnixMicro())
	s.streams = append(s.streams, open)
}
