package pluginrpc

import (
	"context"
	"path"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"

	"github.com/dbbasic/station/sdk/errs"
)

// values is a gRPC codec that encodes Go values with Marshal.
type values struct{}

func init() { encoding.RegisterCodecV2(values{}) }

// Name implements encoding.CodecV2.
func (values) Name() string { return "values" }

// Marshal implements encoding.CodecV2. v is a pointer to the value.
func (values) Marshal(v any) (mem.BufferSlice, error) {
	b, err := Marshal(v)
	return mem.BufferSlice{mem.SliceBuffer(b)}, err
}

// Unmarshal implements encoding.CodecV2.
func (values) Unmarshal(data mem.BufferSlice, v any) error {
	b := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer b.Free()
	return Unmarshal(b.ReadOnlyData(), v)
}

// Nothing is the placeholder type for an empty request or response.
type Nothing = bool

// Service returns the description of a gRPC service whose methods were created by Handle.
func Service(name string, methods ...grpc.MethodDesc) *grpc.ServiceDesc {
	return &grpc.ServiceDesc{ServiceName: name, HandlerType: (*any)(nil), Methods: methods}
}

// Handle returns a unary method for a Service. P is the type that implements the service, Q is the request type and A
// is the response type. The function do may be a method expression on P.
func Handle[P, Q, A any](name string, do func(P, context.Context, Q) (A, error)) grpc.MethodDesc {
	handler := func(p any, ctx context.Context, read func(any) error, around grpc.UnaryServerInterceptor) (any, error) {
		var q Q
		if err := read(&q); err != nil {
			return nil, err
		}
		info := &grpc.UnaryServerInfo{Server: p, FullMethod: name}
		return around(ctx, q, info, func(ctx context.Context, _ any) (any, error) {
			a, err := do(p.(P), ctx, q)
			return &a, err
		})
	}
	return grpc.MethodDesc{MethodName: name, Handler: handler}
}

// Invoke calls a unary method of a Service and returns its response.
func Invoke[A, Q any](
	ctx context.Context, conn grpc.ClientConnInterface, service *grpc.ServiceDesc, method string, req Q,
) (res A, err error) {
	err = conn.Invoke(ctx, pathOf(service, method), &req, &res, asValues)
	return res, err
}

func pathOf(service *grpc.ServiceDesc, method string) string {
	return "/" + service.ServiceName + "/" + method
}

var asValues = grpc.CallContentSubtype(values{}.Name())

// Open starts a bidirectional stream and sends req as its first message. Both sides must pass pointers to SendMsg
// and RecvMsg. The stream ends when ctx is done. Errors are raw gRPC errors; convert them with FromStatus.
func Open[Q any](
	ctx context.Context, conn grpc.ClientConnInterface, service *grpc.ServiceDesc, method string, req Q,
) (grpc.ClientStream, error) {
	s, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, pathOf(service, method), asValues)
	if err == nil {
		_ = s.SendMsg(&req) // RecvMsg reports any failure
	}
	return s, err
}

// HandleOpen returns a streaming method for Open to call.
func HandleOpen[P, Q any](name string, do func(P, Q, grpc.ServerStream) error) grpc.StreamDesc {
	handler := func(p any, s grpc.ServerStream) error {
		var q Q
		if err := s.RecvMsg(&q); err != nil {
			return err
		}
		return do(p.(P), q, s)
	}
	return grpc.StreamDesc{StreamName: name, Handler: handler, ServerStreams: true, ClientStreams: true}
}

// Down is a stand-in for the connection to a plugin whose process is down. Its value is the plugin kind.
type Down string

// Error returns the errs.Unavailable error for a call to method that was not sent.
func (d Down) Error(method string) error {
	e := errs.New(errs.Unavailable, string(d)+"_down", "The %s plugin is down and is being restarted. Nothing was changed.", d)
	e.Op = string(d) + "." + method
	return e
}

// Invoke implements grpc.ClientConnInterface.
func (d Down) Invoke(_ context.Context, method string, _, _ any, _ ...grpc.CallOption) error {
	return d.Error(path.Base(method))
}

// NewStream implements grpc.ClientConnInterface.
func (d Down) NewStream(_ context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, d.Error(path.Base(method))
}
