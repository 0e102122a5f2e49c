package storagerpc

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/internal/pluginrpc"
	"github.com/dbbasic/station/sdk/storage"
)

// chunkSize is how many bytes of a stream one message carries. A stalled stream keeps several chunks in memory.
const chunkSize = 64 << 10

// errSend is a message that was not sent: the stream has ended, and receiving says why.
var errSend = errors.New("the stream has ended")

// send sends what r gives until its end. The error is r's own, or errSend.
func send(message func(any) error, r io.Reader) error {
	b := make([]byte, chunkSize)
	for {
		n, end, err := storage.ReadChunk(r, b)
		if err != nil {
			return err
		}
		if chunk := b[:n]; n > 0 && message(&chunk) != nil {
			return errSend
		}
		if end {
			return nil
		}
	}
}

// upload makes a call that takes the bytes of r behind its question. An error of r ends it without
// an end of the bytes, so that the plugin never takes what came before it for the whole.
func upload[A, Q any](ctx context.Context, c *Calls, method string, question Q, r io.Reader) (answer A, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := pluginrpc.Open(ctx, c.conn(), service, method, question)
	if err != nil {
		return answer, pluginrpc.FromStatus(err)
	}
	if err := send(s.SendMsg, r); err != nil && !errors.Is(err, errSend) {
		return answer, err
	}
	_ = s.CloseSend() // always nil
	err = pluginrpc.FromStatus(s.RecvMsg(&answer))
	return answer, err
}

// download makes a call that gives bytes behind its answer. It ends when the reader is closed.
func download[A, Q any](ctx context.Context, c *Calls, method string, question Q) (answer A, r *body, err error) {
	ctx, cancel := context.WithCancel(ctx)
	s, err := pluginrpc.Open(ctx, c.conn(), service, method, question)
	if err == nil {
		err = s.RecvMsg(&answer)
	}
	if err != nil {
		cancel()
		return answer, nil, pluginrpc.FromStatus(err)
	}
	return answer, &body{next: s.RecvMsg, cancel: cancel, size: -1}, nil
}

// give answers download: with what it is about, then with what r gives, which it closes.
func give[A any](s grpc.ServerStream, answer A, r io.ReadCloser, err error) error {
	if err != nil {
		return err
	}
	defer func() { _ = r.Close() }() // what was to be read has been
	if err := s.SendMsg(&answer); err != nil {
		return err
	}
	return send(s.SendMsg, r)
}

// taken gives the bytes that upload sends.
func taken(s grpc.ServerStream) io.Reader { return &body{next: s.RecvMsg, size: -1} }

// body is the bytes of a stream, on either side of it. Its end is io.EOF only where the other
// side ended it in good order; one that is gone is an error.
type body struct {
	next   func(any) error    // receives a message
	cancel context.CancelFunc // ends the stream, on the side of who asked for it
	size   int64              // of all bytes; -1 where nobody knows it
	got    int64
	chunk  []byte
	err    error // that ended the stream
}

// Read implements io.Reader.
func (r *body) Read(b []byte) (int, error) {
	for len(r.chunk) == 0 && r.err == nil {
		r.chunk = nil
		err := r.next(&r.chunk)
		r.got += int64(len(r.chunk))
		switch {
		case err == nil:
		case !errors.Is(err, io.EOF):
			r.err = pluginrpc.FromStatus(err)
		case r.size >= 0 && r.got != r.size:
			r.err = errs.New(errs.Corrupt, "", "The storage plugin gave another number of bytes than the file has.")
		default:
			r.err = io.EOF
		}
	}
	if len(r.chunk) == 0 {
		return 0, r.err
	}
	n := copy(b, r.chunk)
	r.chunk = r.chunk[n:]
	return n, nil
}

// Close implements io.Closer. A stream that has not ended is cancelled.
func (r *body) Close() error {
	r.cancel()
	r.chunk = nil
	if r.err == nil {
		r.err = errs.New(errs.Invalid, "", "The stream was closed.")
	}
	return nil
}
