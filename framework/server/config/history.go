package config

import (
	"time"

	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/sdk/plugin"
)

// historyBlock is the keyword of the history block.
const historyBlock = "history"

// historySettings declares the settings of the history block.
var historySettings = plugin.Schema{
	{
		Name: "keep", Type: plugin.Duration, Default: "30d",
		Doc: "How long each object keeps the earlier values of its keys, for undo. " +
			"0 turns the history off; each object then deletes its history at its next change.",
	},
	{
		Name: "size", Type: plugin.String, Default: sizeText(history.DefaultLimits().Size),
		Doc: "The maximum size of one object's history. The oldest changes are dropped first.",
	},
}

// minHistoryKeep is the shortest retention period that can be configured. It equals the interval at which expired changes are removed.
const minHistoryKeep = time.Hour

// history reads the history block. It must be called after l.limits.
func (l *loader) history(file *hclsyntax.Body) {
	b := &block{loader: l, title: historyBlock, body: l.singleBlock(file, historyBlock), given: map[string]Setting{}}
	b.resolve(historySettings, "")
	b.unknown(historySettings.Names(), "option %q in "+historyBlock, "")
	values, err := historySettings.Parse(map[string]string{"keep": b.text("keep")})
	if err != nil {
		panic(err) // plugin.Option.Check has validated the value
	}
	limits := history.Limits{Keep: values.Duration("keep"), Size: int(b.size("size"))}
	if limits.Keep == 0 {
		limits.Size = 0
	} else if limits.Keep < minHistoryKeep {
		b.invalid(b.given["keep"], `The keep option is %q; it must be at least "1h", or 0 to turn the history off.`, cut(b.text("keep")))
	}
	l.out.Limits.Kernel.History = limits
	for _, o := range historySettings {
		l.out.Settings = append(l.out.Settings, b.given[o.Name])
	}
}
