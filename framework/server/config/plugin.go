package config

import (
	"context"
	"encoding/hex"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/plugin"
)

// pluginBlock is a plugin's block, or the implicit one if the file has none.
type pluginBlock struct {
	block
	Plugin
	kind    plugin.Kind
	at      hcl.Range // position of the block's keyword
	bundled bool
	info    plugin.Info
	broken  bool // the plugin cannot be queried for its options
}

// blockExamples shows the block types in error messages.
const blockExamples = `storage "tsv" { … } and transport "http" { … }`

// pluginName matches a valid plugin name.
var pluginName = regexp.MustCompile(`^[a-z][a-z0-9_-]{0,63}$`)

// plugins reads the plugin blocks. Missing blocks default to the bundled plugins.
func (l *loader) plugins(ctx context.Context, body *hclsyntax.Body) {
	var storage *pluginBlock
	var transports []*pluginBlock
	for _, hb := range body.Blocks {
		kind := plugin.Kind(hb.Type)
		_, setting := stationSettings.Option(hb.Type)
		switch {
		case setting:
			l.wrong(hb.TypeRange, "%s is a setting and no block: %[1]s = …", hb.Type)
		case kind != plugin.Storage && kind != plugin.Transport:
			l.wrong(hb.TypeRange,
				"There is no block %q.%s There are %s.", cut(hb.Type), meant(hb.Type, []string{"storage", "transport"}), blockExamples)
		case len(hb.Labels) != 1:
			l.wrong(hb.TypeRange, "A block has one name, as have %s.", blockExamples)
		case !pluginName.MatchString(hb.Labels[0]):
			l.wrong(hb.LabelRanges[0],
				"%q is no name of a plugin: it is up to 64 characters of a-z, 0-9, _ and -, of which the first is a letter.",
				cut(hb.Labels[0]))
		case kind == plugin.Transport:
			transports = append(transports, l.plugin(ctx, kind, hb.Labels[0], hb.Body, hb.TypeRange))
		case storage != nil:
			l.wrong(hb.TypeRange, "A station has one storage, and line %d names it already.", storage.at.Start.Line)
		default:
			storage = l.plugin(ctx, kind, hb.Labels[0], hb.Body, hb.TypeRange)
		}
	}
	if storage == nil {
		storage = l.plugin(ctx, plugin.Storage, "tsv", &hclsyntax.Body{}, hcl.Range{})
	}
	// Public transports do not serve the operator, whose commands need a separate "http" transport.
	if visitors := func(b *pluginBlock) bool { return b.Serving.ObjectsOnly }; !l.http &&
		(len(transports) == 0 || slices.ContainsFunc(transports, visitors)) {
		transports = slices.Insert(transports, 0, l.plugin(ctx, plugin.Transport, "http", &hclsyntax.Body{}, hcl.Range{}))
	}
	l.apart(transports)
	l.out.Storage = storage.Plugin
	l.show(storage)
	for _, b := range transports {
		l.out.Transports = append(l.out.Transports, b.Plugin)
		l.show(b)
	}
	l.unused(storage)
}

// plugin reads a plugin's block, using the options that the plugin declares.
func (l *loader) plugin(ctx context.Context, kind plugin.Kind, name string, body *hclsyntax.Body, at hcl.Range) *pluginBlock {
	title := fmt.Sprintf("%s %q", kind, name)
	b := &pluginBlock{
		block:  block{loader: l, title: title, body: body, given: map[string]Setting{}},
		Plugin: Plugin{Name: name, Options: map[string]string{}},
		kind:   kind,
		at:     at,
	}
	for _, inner := range body.Blocks {
		l.wrong(inner.TypeRange, "There are no blocks within %s.", title)
	}
	before := len(l.problems)
	b.take(pluginSettings, "")
	b.command()
	b.broken = len(l.problems) > before
	if kind == plugin.Transport {
		b.serving()
		b.address()
	}
	if b.ask(ctx); b.broken {
		return b
	}
	t := target("")
	if kind == plugin.Storage {
		t = forStorage
	}
	b.take(b.info.Options, t)
	b.unknown(append(b.info.Options.Names(), settingsOf(kind).Names()...), "option %q in "+title, "")
	for _, o := range b.info.Options {
		if s := b.given[o.Name]; s.From != Default {
			b.Options[o.Name] = s.Value
		}
	}
	return b
}

// command determines the command that starts the plugin.
func (b *pluginBlock) command() {
	env, args := b.names("env"), b.list("args")
	if b.text("program") == "" {
		own, ok := b.src.Bundled[b.kind][b.Name]
		if !ok {
			names := slices.Sorted(maps.Keys(b.src.Bundled[b.kind]))
			b.wrong(b.at, "There is no bundled %s plugin %q.%s There is %s; any other needs program = \"PATH\".", b.kind, b.Name,
				meant(b.Name, names), listed(names))
		}
		if len(args) > 0 {
			b.fault(b.given["args"], "A bundled plugin takes no arguments.")
		}
		b.bundled, b.info, b.Command = true, own.Info, own.Command
	} else {
		path, err := filepath.Abs(b.path("program")) // a bare name would be looked up in PATH
		if err != nil {
			b.fault(b.given["program"], "The program cannot be found: %v.", err)
		}
		b.Command = pluginhost.Command{Path: path, Args: args}
	}
	b.Command.Env, b.Command.SHA256 = env, b.text("sha256")
	if raw, err := hex.DecodeString(b.Command.SHA256); err != nil || len(raw) != 32 && len(raw) != 0 {
		b.fault(b.given["sha256"], "The option sha256 is %q; it must be 64 hexadecimal digits.", cut(b.Command.SHA256))
	}
}

// ask determines the plugin's options. It starts an external plugin to query them.
func (b *pluginBlock) ask(ctx context.Context) {
	if !b.bundled && !b.broken {
		var err error
		if b.info, err = b.src.Ask(ctx, pluginhost.Spec{Kind: b.kind, Name: b.Name, Command: b.Command}); err != nil {
			b.broken = true
			b.fault(b.given["program"], "%s.", strings.TrimRight(err.Error(), "."))
		}
	}
	b.info.Options = optionsOf(b.info)
}

// show appends a block's settings to Config.Settings.
func (l *loader) show(b *pluginBlock) {
	for _, o := range slices.Concat(settingsOf(b.kind), b.info.Options) {
		if b.kind == plugin.Storage || b.Serving.ObjectsOnly || !slices.Contains(forVisitors, o.Name) {
			l.out.Settings = append(l.out.Settings, b.given[o.Name])
		}
	}
}

// unused records a problem for each override that no plugin accepts.
func (l *loader) unused(storage *pluginBlock) {
	for _, known := range Overrides {
		o, given := l.over(known.target, known.Setting)
		s := Setting{From: o.From, At: o.At}
		_, taken := storage.given[known.Setting]
		switch {
		case !given:
		case known.target == forHTTP && !l.http:
			l.fault(s, "This is for the transport \"http\", and the station has none.")
		case known.target == forStorage && !storage.broken && !taken:
			has := "none"
			if len(storage.info.Options) > 0 {
				has = listed(storage.info.Options.Names())
			}
			l.fault(s, "%s has no option %q; it has %s.", storage.title, known.Setting, has)
		}
	}
}
