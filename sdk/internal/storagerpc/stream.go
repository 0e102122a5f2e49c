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

// chunkSize is the number of stream bytes per message. A stalled stream keeps several chunks in memory. A message of more than
// 32 KiB, including its header, would take one of gRPC's 1 MiB buffers.
const chunkSize = 32<<10 - 16

// errSend reports that a message was not sent because the stream has ended. RecvMsg returns the reason.
var errSend = errors.New("stream ended")

// send sends the contents of r in chunks. It returns r's error or errSend.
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

// upload makes a call that sends the request followed by the contents of r. If r fails, upload cancels the stream
// instead of closing it, so that the plugin never mistakes partial data for a complete upload.
func upload[A, Q any](ctx context.Context, c *Calls, method string, req Q, r io.Reader) (res A, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := pluginrpc.Open(ctx, c.conn(), service, method, req)
	if err != nil {
		return res, pluginrpc.FromStatus(err)
	}
	if err := send(s.SendMsg, r); err != nil && !errors.Is(err, errSend) {
		return res, err
	}
	_ = s.CloseSend() // always returns nil
	err = pluginrpc.FromStatus(s.RecvMsg(&res))
	return res, err
}

// download makes a call whose response is followed by a byte stream. Closing r ends the call.
func download[A, Q any](ctx context.Context, c *Calls, method string, req Q) (res A, r *body, err error) {
	ctx, cancel := context.WithCancel(ctx)
	s, err := pluginrpc.Open(ctx, c.conn(), service, method, req)
	if err == nil {
		err = s.RecvMsg(&res)
	}
	if err != nil {
		cancel()
		return res, nil, pluginrpc.FromStatus(err)
	}
	return res, &body{next: s.RecvMsg, cancel: cancel, size: -1}, nil
}

// serveDownload is the server side of download. It sends the response followed by the contents of r, and closes r.
func serveDownload[A any](s grpc.ServerStream, res A, r io.ReadCloser, err error) error {
	if err != nil {
		return err
	}
	defer func() { _ = r.Close() }() // a close error does not affect the data already read
	if err := s.SendMsg(&res); err != nil {
		return err
	}
	return send(s.SendMsg, r)
}

// uploadReader is the server side of upload. It returns a reader for the uploaded bytes.
func uploadReader(s grpc.ServerStream) io.Reader { return &body{next: s.RecvMsg, size: -1} }

// body reads the bytes of a stream on either side. It returns io.EOF only if the other side ended the stream cleanly,
// and another error if the other side disappeared.
type body struct {
	next   func(any) error    // receives a message
	cancel context.CancelFunc // ends the stream; set only on the client side
	size   int64              // the expected total in bytes, or -1 if unknown
	got    int64
	chunk  []byte
	err    error // the error that ended the stream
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
			r.err = errs.New(errs.Corrupt, "", "The data from the storage plugin does not match the file's size.")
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

// Close implements io.Closer. It cancels the stream if it has not ended.
func (r *body) Close() error {
	r.cancel()
	r.chunk = nil
	if r.err == nil {
		r.err = errs.New(errs.Invalid, "", "The stream was closed.")
	}
	return nil
}
