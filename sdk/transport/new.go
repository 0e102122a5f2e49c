package transport

import (
	"context"
	"net"
	"net/http"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
)

// Serve is a function with the signature of Transport.Serve.
type Serve func(ctx context.Context, ln net.Listener, station http.Handler) error

// New builds a Transport from the configure function, which receives the values of the options declared in info and returns
// the function that serves clients. New sets info.Kind. The operator sees the full text of errors from both functions, so
// those errors should explain what is wrong and how to fix it.
//
// To report metrics, or to report a health problem while still serving, implement Transport directly.
func New(info plugin.Info, configure func(options plugin.Values) (Serve, error)) Transport {
	info.Kind = plugin.Transport
	return &simple{info: info, configure: configure}
}

type simple struct {
	info      plugin.Info
	configure func(plugin.Values) (Serve, error)
	serve     Serve
}

func (s *simple) Info() plugin.Info                     { return s.info }
func (*simple) Health(context.Context) plugin.Health    { return plugin.Health{OK: true} }
func (*simple) Metrics(context.Context) []plugin.Metric { return nil }
func (*simple) Close(context.Context) error             { return nil }

func (s *simple) Configure(_ context.Context, c plugin.Config) error {
	options, err := s.info.Options.Parse(c.Options)
	if err != nil {
		return err
	}
	s.serve, err = s.configure(options)
	return exposed(errs.Invalid, err)
}

func (s *simple) Serve(ctx context.Context, ln net.Listener, station http.Handler) error {
	return exposed(errs.Unavailable, s.serve(ctx, ln, station))
}

// exposed converts an internal error to kind k, so that the operator sees the error's text. Other errors are returned unchanged.
func exposed(k errs.Kind, err error) error {
	if err == nil || errs.KindOf(err) != errs.Internal {
		return err
	}
	return errs.New(k, "", "%v", err)
}
