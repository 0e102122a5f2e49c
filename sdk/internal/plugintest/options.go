package plugintest

import (
	"context"
	"maps"
	"strings"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
)

// Reporter receives the failures of a conformance check. It is a *testing.T, or a fake when the suites themselves are
// tested. A check ends by calling Fatalf or by returning.
type Reporter interface {
	Helper()
	Errorf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// Check verifies the behavior common to all plugins: Info, options and metrics. It reads the metrics from the configured
// plugin before and after calling work. fresh must return an unconfigured plugin that accepts c.
func Check(
	ctx context.Context, v Reporter, kind plugin.Kind, fresh func() plugin.Plugin, c plugin.Config, configured plugin.Plugin, work func(),
) {
	v.Helper()
	if i := configured.Info(); i.Name == "" || i.Kind != kind {
		v.Errorf("Info() returned name %q and kind %q, want a non-empty name and kind %q", i.Name, i.Kind, kind)
	}
	checkOptions(ctx, v, fresh, c)
	checkMetrics(ctx, v, configured, work)
}

// checkOptions checks that a plugin's option schema is valid and that Configure enforces the schema. c.Options holds the
// required options.
func checkOptions(ctx context.Context, v Reporter, fresh func() plugin.Plugin, c plugin.Config) {
	v.Helper()
	schema := fresh().Info().Options
	if err := schema.Check(); err != nil {
		v.Errorf("Info().Options is invalid: %v", err)
		return
	}
	configure := func(options map[string]string) error {
		with := c
		with.Options = maps.Clone(c.Options)
		if with.Options == nil {
			with.Options = map[string]string{}
		}
		maps.Copy(with.Options, options)
		p := fresh()
		err := p.Configure(ctx, with)
		if err == nil {
			err = p.Close(ctx)
		}
		return err
	}
	rejected := func(name, value string) {
		v.Helper()
		err := configure(map[string]string{name: value})
		if !errs.Is(err, errs.Invalid) || !strings.Contains(errs.From(err).Text(), name) {
			v.Errorf("Configure with option %s = %q: got %v, want errs.Invalid naming the option", name, value, err)
		}
	}
	rejected("no_such_option", "1")
	defaults := map[string]string{}
	for _, o := range schema {
		if _, needed := c.Options[o.Name]; !needed {
			defaults[o.Name] = o.Default
		}
		for _, value := range []string{"\xff", "no such value", "", "-1", "9223372036854775808"} {
			if o.Check(value) != nil {
				rejected(o.Name, value)
			}
		}
	}
	if err := configure(defaults); err != nil {
		v.Errorf("Configure with every option set to its default: got %v, want nil", err)
	}
}
