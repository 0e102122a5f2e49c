package config

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model/events"
	"github.com/dbbasic/station/framework/services/instances"
	"github.com/dbbasic/station/sdk/plugin"
)

// Limits holds the resource limits of a station: the settings in the limits block, the limits that are derived from those
// settings, and the fixed limits.
type Limits struct {
	Kernel kernel.Limits
	Script luahost.Limits // Script.Budget is not set
	Budget int64          // total memory of all scripts in bytes; see luahost.NewBudget

	Listeners    events.Limits
	InstanceRate int  // see instances.Options
	WarmNamed    bool // Kernel.Warm was set explicitly; otherwise, server.Run derives it from the available memory
}

// DefaultLimits returns the limits of a station that has no limits block.
func DefaultLimits() Limits {
	return Limits{
		Kernel:       kernel.DefaultLimits(),
		Script:       luahost.DefaultLimits(),
		Budget:       luahost.DefaultBudget,
		Listeners:    events.DefaultLimits(),
		InstanceRate: instances.DefaultRate,
	}
}

// limitsBlock is the keyword of the limits block.
const limitsBlock = "limits"

// limitSettings declares the settings of the limits block.
var limitSettings = plugin.Schema{
	{
		Name: "state", Type: plugin.String, Default: sizeText(kernel.DefaultLimits().State),
		Doc: "The maximum size of one object's state. An object keeps its whole state in memory while it is warm.",
	},
	{
		Name: "file_count", Type: plugin.Integer, Default: strconv.Itoa(kernel.DefaultLimits().FileCount),
		Min: 1, Max: 300_000, // a new replica receives the list of all files in one message
		Doc: "The maximum number of files in one object.",
	},
	{
		Name: "file_size", Type: plugin.String, Default: sizeText(kernel.DefaultLimits().File),
		Doc: "The maximum size of one file. It must not exceed total_file_size.",
	},
	{
		Name: "total_file_size", Type: plugin.String, Default: sizeText(kernel.DefaultLimits().Files),
		Doc: "The maximum total size of one object's files.",
	},
	{
		Name: "script_memory", Type: plugin.String, Default: sizeText(luahost.DefaultLimits().Memory),
		Doc: "The maximum memory that one script can use for its Lua values. " +
			"All scripts together can use twice this amount, or " + textutil.Size(luahost.DefaultBudget) + " if that is more.",
	},
	{
		Name: "response_size", Type: plugin.String, Default: sizeText(luahost.DefaultLimits().Response),
		Doc: "The maximum size of a response body that a script returns. The value must not exceed half of script_memory. " +
			"This limit does not apply to files that a script serves.",
	},
	{
		Name: "call_time", Type: plugin.Duration, Default: kernel.DefaultLimits().Time.String(),
		Doc: "The time limit for a call or a job. A value above the default raises the step limit proportionally.",
	},
	{
		Name: "warm_memory", Type: plugin.String, Default: "auto",
		Doc: "The memory budget for warm objects, not counting the largest one. " +
			"When the budget is exceeded, the station evicts the least recently used objects. " +
			`"auto" is a quarter of the machine's or the container's memory, and at most half of GOMEMLIMIT.`,
	},
	{
		Name: "listeners", Type: plugin.Integer, Default: strconv.Itoa(events.DefaultLimits().Total), Min: 1, Max: 500_000,
		Doc: "The maximum number of clients that receive live updates at the same time. " +
			"The station never allows more than a quarter of its open file limit (ulimit -Hn).",
	},
	{
		Name: "listeners_per_client", Type: plugin.Integer, Default: strconv.Itoa(events.DefaultLimits().PerClient), Min: 1, Max: 500_000,
		Doc: "The maximum number of live-update listeners from a single visitor address.",
	},
	{
		Name: "instances_per_hour", Type: plugin.Integer, Default: strconv.Itoa(instances.DefaultRate), Min: 1, Max: 1_000_000_000,
		Doc: "The maximum number of instances that requests from a single visitor address can create per hour.",
	},
}

// sizeRanges holds the minimum and maximum values, in bytes, for each size setting.
var sizeRanges = map[string]struct{ min, max int64 }{
	"state":           {1 << 10, min(64<<30, math.MaxInt)},
	"file_size":       {1 << 10, 1 << 40},
	"total_file_size": {1 << 10, 1 << 50},
	"script_memory":   {2 << 20, 1 << 30},
	"response_size":   {64 << 10, 32 << 20}, // a response is held in memory, and travels between stations in one message
	"warm_memory":     {1 << 20, min(1<<40, math.MaxInt)},
	"size":            {1 << 20, 1 << 30}, // in the history block
	"min_free":        {1 << 20, 1 << 40}, // in the backup block
}

// The range of call_time.
const (
	minCallTime = 100 * time.Millisecond
	maxCallTime = 5 * time.Minute
)

// LimitVariables returns the environment variables, as NAME=VALUE, that give another station the same limits.
func (c *Config) LimitVariables() (env []string) {
	for _, s := range c.Settings {
		if s.Block == limitsBlock {
			env = append(env, limitVariable(s.Name)+"="+s.Value)
		}
	}
	return env
}

func limitVariable(setting string) string { return "STATION_LIMITS_" + strings.ToUpper(setting) }

// limitOverrides returns an environment variable for each setting of the limits block.
func limitOverrides() (all []Overridable) {
	for _, o := range limitSettings {
		all = append(all, Overridable{Setting: o.Name, Variable: limitVariable(o.Name), target: forLimits})
	}
	return all
}

// limits reads the limits block.
func (l *loader) limits(file *hclsyntax.Body) {
	b := &block{loader: l, title: limitsBlock, body: l.singleBlock(file, limitsBlock), given: map[string]Setting{}}
	before := len(l.problems)
	b.resolve(limitSettings, forLimits)

	limits := DefaultLimits()
	k, script := &limits.Kernel, &limits.Script
	k.State = int(b.size("state"))
	k.FileCount = b.count("file_count")
	k.File = b.size("file_size")
	k.Files = b.size("total_file_size")
	if b.text("warm_memory") != "auto" {
		k.Warm, limits.WarmNamed = int(b.size("warm_memory")), true
	}
	script.Memory = int(b.size("script_memory"))
	script.Response = int(b.size("response_size"))
	limits.setCallTime(b.callTime())
	limits.Listeners.Total = b.count("listeners")
	limits.Listeners.PerClient = b.count("listeners_per_client")
	limits.InstanceRate = b.count("instances_per_hour")

	// The budgets that all calls share must be large enough that one call cannot exhaust them, even if it reaches its per-call limit.
	limits.Budget = max(limits.Budget, 2*int64(script.Memory))
	k.Responses = max(k.Responses, 4*script.Response)

	if len(l.problems) == before { // comparing an invalid value would only add noise
		if k.File > k.Files {
			b.conflict("file_size", "total_file_size", "")
		}
		if script.Response > script.Memory/2 {
			b.conflict("response_size", "script_memory", "half of ")
		}
	}
	b.unknown(limitSettings.Names(), "option %q in "+limitsBlock, "")
	l.out.Limits = limits
	for _, o := range limitSettings {
		l.out.Settings = append(l.out.Settings, b.given[o.Name])
	}
}

// setCallTime changes the time limit for a call. Raising it also raises any other limits that would otherwise end the call sooner.
func (l *Limits) setCallTime(d time.Duration) {
	if d > l.Kernel.Time {
		l.Kernel.MaxTime += d - l.Kernel.Time
		l.Script.Steps = l.Script.Steps * d.Milliseconds() / l.Script.Time.Milliseconds()
	}
	l.Kernel.Time, l.Script.Time = d, d
}

// singleBlock returns the body of an unnamed block that may appear at most once in the file. If the block is absent, it returns an empty
// body.
func (l *loader) singleBlock(file *hclsyntax.Body, keyword string) *hclsyntax.Body {
	var found *hclsyntax.Block
	for _, b := range file.Blocks {
		switch {
		case b.Type != keyword:
		case len(b.Labels) > 0:
			l.errorAt(b.LabelRanges[0],
				"The %s block does not take a name because it applies to all objects. Write %[1]s { … } instead.", keyword)
		case found != nil:
			l.errorAt(b.TypeRange,
				"Only one %s block is allowed, and there is already one on line %d.", keyword, found.TypeRange.Start.Line)
		default:
			found = b
		}
	}
	if found == nil {
		return &hclsyntax.Body{}
	}
	for _, inner := range found.Body.Blocks {
		l.errorAt(inner.TypeRange, "Nested blocks are not allowed in %s.", keyword)
	}
	return found.Body
}

// count returns the value of an integer setting.
func (b *block) count(name string) int {
	n, _ := strconv.Atoi(b.text(name)) // validated by plugin.Option.Check
	return n
}

// size returns the value of a size setting in bytes.
func (b *block) size(name string) int64 {
	n, ok := parseSize(b.text(name))
	if r := sizeRanges[name]; !ok || n < r.min || n > r.max {
		b.invalid(b.given[name], "The %s option is %q; it must be a whole number of KiB, MiB, GiB or TiB, from %q to %q.",
			name, cut(b.text(name)), sizeText(r.min), sizeText(r.max))
	}
	return n
}

// callTime returns the value of call_time.
func (b *block) callTime() time.Duration {
	d, err := time.ParseDuration(b.text("call_time")) // fails for a number of days, which is out of range anyway
	if err != nil || d < minCallTime || d > maxCallTime {
		b.invalid(b.given["call_time"], "The call_time option is %q; it must be a duration from %q to %q.",
			cut(b.text("call_time")), minCallTime, strings.TrimSuffix(maxCallTime.String(), "0s"))
	}
	return d
}

// conflict records an error stating that one setting is too large relative to another. small and large are the names of the two settings,
// and part is the wording for the maximum fraction of large that small may be.
func (b *block) conflict(small, large, part string) {
	at := b.given[small]
	if at.From == Default {
		at = b.given[large]
	}
	b.invalid(at, "The %s option (%s) must not exceed %s%s (%s). Lower %[1]s or raise %[4]s.",
		small, b.text(small), part, large, b.text(large))
}

// sizeUnits lists the size units in ascending order. Each is 1,024 times as large as the previous one.
var sizeUnits = []string{"KiB", "MiB", "GiB", "TiB"}

// parseSize parses a size such as "256MiB" or "256 MiB".
func parseSize(text string) (bytes int64, ok bool) {
	for i, unit := range sizeUnits {
		if digits, found := strings.CutSuffix(text, unit); found {
			shift := 10 * (i + 1)
			n, err := strconv.ParseUint(strings.TrimSuffix(digits, " "), 10, 63-shift)
			return int64(n) << shift, err == nil
		}
	}
	return 0, false
}

// sizeText formats a size as it is written in the settings file, rounded down to whole KiB.
func sizeText[N int | int64](bytes N) string {
	return strings.ReplaceAll(textutil.Size(int64(bytes)&^1023), " ", "")
}
