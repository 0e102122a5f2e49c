// Package pluginrpc is what the RPC packages of all contracts share: gRPC options, the
// translation of errors, and the part of every plugin that plugin.Plugin
// describes. Plugin authors never meet it.
package pluginrpc

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"strings"

	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/anypb"

	"github.com/dbbasic/station/sdk/errs"
)

// MaxMessage is the largest gRPC message between a kernel and its plugins, in
// bytes: a full page of the largest log entries, with room to spare. gRPC's own
// limit is 4 MiB.
const MaxMessage = 128 << 20

// The calling side uses fixed flow control windows, in bytes. By default gRPC grows them up to
// 16 MiB, and would then buffer that much for every download whose client has stopped reading.
const (
	streamWindow = 256 << 10
	connWindow   = 16 << 20
)

// maxFrame is the largest frame of a link: the largest message and its number.
const maxFrame = MaxMessage + headroom

// NewServer gives the gRPC server of one side of a plugin's connection.
func NewServer(opts []grpc.ServerOption) *grpc.Server {
	return grpc.NewServer(append(opts,
		grpc.MaxRecvMsgSize(MaxMessage),
		grpc.MaxSendMsgSize(MaxMessage),
		grpc.MaxConcurrentStreams(maxCalls),
		grpc.ChainUnaryInterceptor(serveUnary),
		grpc.ChainStreamInterceptor(serveStream),
	)...)
}

// DialOptions are the options of the calling side.
func DialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(MaxMessage), grpc.MaxCallSendMsgSize(MaxMessage)),
		grpc.WithChainUnaryInterceptor(callUnary),
		grpc.WithStaticStreamWindowSize(streamWindow),
		grpc.WithStaticConnWindowSize(connWindow),
	}
}

// serveUnary turns a handler's error into a status that keeps its kind, and a
// panic into an Internal error: without it one bad call would end the process.
func serveUnary(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (reply any, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = Panicked(info.FullMethod, r)
		}
		err = ToStatus(err)
	}()
	return next(ctx, req)
}

func serveStream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = Panicked(info.FullMethod, r)
		}
		err = ToStatus(err)
	}()
	return next(srv, ss)
}

// Panicked logs a panic that was recovered, with its stack, and gives it as an error. The
// deferred function that recovers it calls this: the stack is gone once that returns.
func Panicked(method string, r any) error {
	slog.Error("a handler panicked", "method", method, "panic", fmt.Sprint(r), "stack", string(debug.Stack()))
	return &errs.Error{Kind: errs.Internal, Op: method, Err: fmt.Errorf("panic: %v", r)}
}

func callUnary(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	return FromStatus(invoke(ctx, method, req, reply, cc, opts...))
}

// ToStatus gives err as a gRPC status with an Error message as its detail.
// What gRPC itself made passes unchanged, but not where it is the cause of an
// *errs.Error: that one says what it means here.
func ToStatus(err error) error {
	if err == nil {
		return nil
	}
	ours, ok := errors.AsType[*errs.Error](err)
	switch {
	case ok && ours == nil:
		err = errs.From(err)
	case !ok:
		if s, ok := status.FromError(err); ok {
			p := s.Proto()
			p.Message = clean(p.GetMessage()) // what wraps it may be any bytes
			return status.ErrorProto(p)
		}
	}
	e := contextual(err)
	b, err := Marshal(Fail(e))
	if err != nil {
		return status.Error(e.GRPCCode(), clean(e.Text()))
	}
	detail := &anypb.Any{TypeUrl: errorType, Value: b}
	return status.ErrorProto(&spb.Status{Code: int32(e.GRPCCode()), Message: clean(e.Text()), Details: []*anypb.Any{detail}})
}

// errorType names a Failure among the details of a status.
const errorType = "station/failure"

// contextual gives err as an *errs.Error, with the kinds that fit the errors of a context.
func contextual(err error) *errs.Error {
	if errs.KindOf(err) == errs.Internal {
		switch status.FromContextError(err).Code() {
		case codes.DeadlineExceeded:
			return &errs.Error{Kind: errs.Timeout, Err: err}
		case codes.Canceled:
			return &errs.Error{Kind: errs.Unavailable, Err: err}
		}
	}
	return errs.From(err)
}

// FromStatus gives an error that came over gRPC as an *errs.Error. One without
// our detail was made by gRPC: the other process is gone, the deadline passed,
// or the message was too large.
func FromStatus(err error) error {
	if err == nil {
		return nil
	}
	st, ok := status.FromError(err)
	if !ok {
		return contextual(err)
	}
	for _, d := range st.Proto().GetDetails() {
		if d.GetTypeUrl() != errorType {
			continue
		}
		var f Failure
		if Unmarshal(d.GetValue(), &f) == nil {
			return f.Arrived()
		}
	}
	kind := errs.Internal
	switch st.Code() {
	case codes.Unavailable, codes.Canceled:
		kind = errs.Unavailable
	case codes.DeadlineExceeded:
		kind = errs.Timeout
	case codes.ResourceExhausted:
		kind = errs.TooLarge
	}
	return &errs.Error{Kind: kind, Op: "grpc", Err: connectionError{err}}
}

// connectionError marks what the connection to another process gave, and not
// that process. The mark does not travel further.
type connectionError struct{ error }

// Unwrap gives gRPC's own error.
func (e connectionError) Unwrap() error { return e.error }

// Lost gives the error of a call that may have changed something: what is neither the
// other side's own answer nor about a call that was surely not sent leaves that open.
func Lost(err error, op string) error {
	if err != nil && !Settled(err) && !errs.Is(err, errs.TooLarge) {
		return &errs.Error{Kind: errs.Unknown, Op: op, Err: err}
	}
	return err
}

// Settled reports whether err leaves nothing open: the other process made it itself, or
// the call was surely not sent. What the connection makes of a call leaves that open.
func Settled(err error) bool {
	_, connection := errors.AsType[connectionError](err)
	return !connection
}

// clean gives text that the status of gRPC can hold: a script's error may be any bytes.
func clean(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }
