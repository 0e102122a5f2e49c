package pluginrpc

import (
	"context"
	"path"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"

	"github.com/dbbasic/station/sdk/errs"
)

// values sends Go's own values over gRPC.
type values struct{}

func init() { encoding.RegisterCodecV2(values{}) }

// Name implements encoding.CodecV2.
func (values) Name() string { return "values" }

// Marshal implements encoding.CodecV2. V points to the value.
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

// Nothing stands for what a method does not take or give.
type Nothing = bool

// Service is a service of gRPC with methods that Handle gives.
func Service(name string, methods ...grpc.MethodDesc) *grpc.ServiceDesc {
	return &grpc.ServiceDesc{ServiceName: name, HandlerType: (*any)(nil), Methods: methods}
}

// Handle gives a method of a Service that a P serves. It takes a Q and gives an A. Do may be a method of P itself.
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

// Ask calls a method of a Service.
func Ask[A, Q any](ctx context.Context, conn grpc.ClientConnInterface, service *grpc.ServiceDesc, method string, question Q) (answer A, err error) {
	err = conn.Invoke(ctx, pathOf(service, method), &question, &answer, asValues)
	return answer, err
}

func pathOf(service *grpc.ServiceDesc, method string) string {
	return "/" + service.ServiceName + "/" + method
}

var asValues = grpc.CallContentSubtype(values{}.Name())

// Open begins a call of a Service that goes on: both sides may send and receive several messages. What they
// pass points to the message. The call ends with ctx. Errors are those of gRPC, for FromStatus.
func Open[Q any](ctx context.Context, conn grpc.ClientConnInterface, service *grpc.ServiceDesc, method string, question Q) (grpc.ClientStream, error) {
	s, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, pathOf(service, method), asValues)
	if err == nil {
		_ = s.SendMsg(&question) // where it fails, receiving says why
	}
	return s, err
}

// HandleOpen gives the method that Open calls.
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

// Down is the connection to a plugin of that kind whose process is down.
type Down string

// Error is that of a call which was not sent.
func (d Down) Error(method string) error {
	e := errs.New(errs.Unavailable, string(d)+"_down", "The %s plugin is down and is being started again; nothing was changed.", d)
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
