package transport

import (
	"context"
	"net"
	"net/http"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
)

// Serve is the method of a Transport as a function.
type Serve func(ctx context.Context, ln net.Listener, station http.Handler) error

// New makes a transport of a function that takes the options declared in info and gives what
// serves. Info's Kind is filled in. Errors of both functions are shown to the station's operator,
// whole: say what is wrong and what to do.
//
// A transport that has metrics to report, or that can be unwell and go on, implements Transport itself.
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
	return shown(errs.Invalid, err)
}

func (s *simple) Serve(ctx context.Context, ln net.Listener, station http.Handler) error {
	return shown(errs.Unavailable, s.serve(ctx, ln, station))
}

// shown makes the text of an error one that the operator sees: that of an *errs.Error is.
func shown(k errs.Kind, err error) error {
	if err == nil || errs.KindOf(err) != errs.Internal {
		return err
	}
	return errs.New(k, "", "%v", err)
}
