// Package pluginrpc contains the RPC code shared by all kinds of plugins: gRPC options, links for frequent calls,
// error translation, and the plugin.Plugin service. Plugin authors do not use it directly.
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

// MaxMessage is the maximum size in bytes of a message between the kernel and a plugin. It comfortably fits a full page
// of maximum-size log entries. gRPC's default limit is 4 MiB.
const MaxMessage = 128 << 20

// Both sides use these fixed flow control window sizes, in bytes. By default, gRPC grows the windows to as much
// as 16 MiB, and would then buffer that much data for every transfer whose reader is slow.
const (
	streamWindow = 128 << 10
	connWindow   = 16 << 20
)

// maxFrame is the maximum frame size on a link: the largest message plus its header.
const maxFrame = MaxMessage + headroom

// NewServer returns the gRPC server for one side of a plugin connection.
func NewServer(opts []grpc.ServerOption) *grpc.Server {
	return grpc.NewServer(append(opts,
		grpc.MaxRecvMsgSize(MaxMessage),
		grpc.MaxSendMsgSize(MaxMessage),
		grpc.MaxConcurrentStreams(maxCalls),
		grpc.StaticStreamWindowSize(streamWindow),
		grpc.StaticConnWindowSize(connWindow),
		grpc.ChainUnaryInterceptor(serveUnary),
		grpc.ChainStreamInterceptor(serveStream),
	)...)
}

// DialOptions returns the gRPC options for the calling side.
func DialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(MaxMessage), grpc.MaxCallSendMsgSize(MaxMessage)),
		grpc.WithChainUnaryInterceptor(callUnary),
		grpc.WithStaticStreamWindowSize(streamWindow),
		grpc.WithStaticConnWindowSize(connWindow),
	}
}

// serveUnary converts a handler's error to a status that preserves the error's kind. It converts a panic to an errs.Internal
// error, so that one bad call does not crash the process.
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

// Panicked logs a recovered panic with its stack trace and returns the panic as an error. Call Panicked from the
// deferred function that called recover, because the stack is unwound once that function returns.
func Panicked(method string, r any) error {
	slog.Error("a handler panicked", "method", method, "panic", fmt.Sprint(r), "stack", string(debug.Stack()))
	return &errs.Error{Kind: errs.Internal, Op: method, Err: fmt.Errorf("panic: %v", r)}
}

func callUnary(
	ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	return FromStatus(invoke(ctx, method, req, reply, cc, opts...))
}

// ToStatus converts err to a gRPC status with a Failure as its detail. An error created by gRPC passes through
// unchanged, unless an *errs.Error wraps it; the wrapper then takes precedence.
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
			p.Message = clean(p.GetMessage()) // a wrapping error may add invalid UTF-8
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

// errorType is the type URL of a Failure in the details of a status.
const errorType = "station/failure"

// contextual converts err to an *errs.Error, mapping context errors to the matching kinds.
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

// FromStatus converts an error received over gRPC to an *errs.Error. A status without a Failure detail comes from gRPC
// itself: the other process is gone, the deadline passed, or the message was too large.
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
			return f.ToError()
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

// connectionError marks an error that came from the connection rather than from the other process. The mark is not
// preserved when the error is forwarded.
type connectionError struct{ error }

// Unwrap returns the underlying error.
func (e connectionError) Unwrap() error { return e.error }

// Lost returns the error to report for a call that may have had side effects. It wraps err in errs.Unknown unless err
// came from the other side or the call was definitely not sent.
func Lost(err error, op string) error {
	if err != nil && !OutcomeKnown(err) && !errs.Is(err, errs.TooLarge) {
		return &errs.Error{Kind: errs.Unknown, Op: op, Err: err}
	}
	return err
}

// OutcomeKnown reports whether the outcome of a call that returned err is known: either the other process returned err, or
// the call was definitely not sent. It returns false for connection errors.
func OutcomeKnown(err error) bool {
	_, connection := errors.AsType[connectionError](err)
	return !connection
}

// clean replaces invalid UTF-8, which a gRPC status cannot hold. A script's error may contain arbitrary bytes.
func clean(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }
