// Package config decides what a station is started with: what the file says, over
// it the variables, over those the flags, and below all the defaults. It knows where
// each value came from, and says of everything that is wrong where it stands and what
// was meant.
//
// settings.go declares all settings. file.go reads the file, block.go the settings of a
// block, station.go and plugin.go what they mean.
package config

import (
	"context"

	"github.com/hashicorp/hcl/v2"

	"github.com/dbbasic/station/framework/cluster"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/framework/pluginhost/listen"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
)

// FileName is that of the file which is read where none is named.
const FileName = "station.hcl"

// Sources are where settings come from.
type Sources struct {
	File    string              // path of the file; empty for none
	Over    map[string]Override // by their settings, which Overrides lists
	Bundled map[plugin.Kind]map[string]Bundled
	Ask     func(context.Context, pluginhost.Spec) (plugin.Info, error) // who a plugin of others is, by starting it; nil to read only what stands outside of blocks
}

// Bundled is a plugin inside the station's program.
type Bundled struct {
	Command pluginhost.Command
	Info    plugin.Info
}

// Override is a value from a variable or a flag.
type Override struct {
	Value string // as text, as plugin.Option.Check takes it
	From  Source // Variable or Flag
	At    string // its name: "STATION_DATA", "--data"
}

// Source is a kind of place that values come from.
type Source string

// The sources, in rising order.
const (
	Default  Source = "default"
	File     Source = "file"
	Variable Source = "variable"
	Flag     Source = "flag"
)

// Config is what a station is started with.
type Config struct {
	Station      id.Station
	Data         string // folder
	Scripts      string // folder
	ScriptsNamed bool   // somebody named it: that it is missing is an error
	Env          []string
	Secrets      []string
	Outgoing     outgoing.Settings // without its Secrets
	Alerts       []string          // mail addresses and URLs that hear when something turns bad
	NoJobs       bool              // objects do not act by themselves
	Cluster      cluster.Settings  // empty where nothing is said of it
	Storage      Plugin
	Transports   []Plugin  // at least one
	Settings     []Setting // in the order of a file, for people: without secrets
}

// Plugin is one plugin that the station runs.
type Plugin struct {
	Name    string
	Command pluginhost.Command
	Options map[string]string // by name, each as the plugin's schema takes it; those that were given
	Listen  listen.Address    // of a transport; zero where it has none
	Serving listen.Serving    // of a transport
}

// Setting is one effective value.
type Setting struct {
	Block string      // such as `storage "tsv"`; empty for the station's own
	Name  string      // within its block
	Type  plugin.Type // of Value
	Value string      // as text, as plugin.Option.Check takes it
	From  Source
	At    string // "station.hcl:3", "STATION_DATA" or "--data"; empty for a default

	value hcl.Range // in the file
}

// Origin says in words where a value came from.
func (s Setting) Origin() string {
	if s.From == Default {
		return string(Default)
	}
	return s.At
}

// Load reads all sources. Its error is an Error with all that is wrong, or the one
// that a canceled ctx gives.
func Load(ctx context.Context, src Sources) (*Config, error) {
	l := &loader{src: src}
	body := l.read()
	if len(l.problems) == 0 {
		l.station(body)
		if src.Ask != nil {
			l.plugins(ctx, body)
		}
	}
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case len(l.problems) > 0:
		return nil, l.sorted()
	}
	return &l.out, nil
}

// loader is one Load.
type loader struct {
	src      Sources
	http     bool // a transport "http" that serves all has been read
	problems Error
	out      Config
}
