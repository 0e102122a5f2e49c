// Package health says how a station is: whether it has what it needs, what it counts, and how busy its machine is.
package health

import (
	"fmt"
	"strings"

	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/plugin"
)

// Of says whether a station has what it needs, from how its plugins are. That the storage takes changes
// is what it says itself: it knows of a full disk from its own work. registry is the health of the cluster.
func Of(list []pluginhost.Status, registry plugin.Health) Health {
	var plugins, store []string
	for i := range list {
		p := &list[i]
		if p.Healthy() {
			continue
		}
		if p.Spec.Kind == plugin.Cluster {
			registry = plugin.Health{Problem: describeUnhealthy(p)}
			continue
		}
		plugins = append(plugins, describeUnhealthy(p))
		if p.Spec.Kind == plugin.Storage {
			store = append(store, "It takes no changes while its plugin is "+state(p)+".")
		}
	}
	health := Health{Checks: []Check{
		{Name: CheckPlugins, Problem: strings.Join(plugins, " ")},
		{Name: CheckStorage, Problem: strings.Join(store, " ")},
		{Name: CheckRegistry, Minor: true}, // or a load balancer would drop all stations when their leader dies
	}}
	if !registry.OK {
		health.Check(CheckRegistry).Problem = Ended(registry.Problem)
	}
	return health
}

// describeUnhealthy says of a plugin what is wrong with it, and how often that has been so.
func describeUnhealthy(p *pluginhost.Status) string {
	times := ""
	switch p.Restarts {
	case 0:
	case 1:
		times = " (it was started again once)"
	default:
		times = fmt.Sprintf(" (it was started again %d times)", p.Restarts)
	}
	return fmt.Sprintf("The %s plugin %q is %s%s: %s", p.Spec.Kind, p.Spec.Name, state(p), times, Ended(p.Problem))
}

func state(p *pluginhost.Status) string {
	if p.PID == 0 {
		return "down"
	}
	return "unhealthy"
}

// Ended ends a text that may have no end.
func Ended(s string) string {
	if s == "" || strings.ContainsAny(s[len(s)-1:], ".!?") {
		return s
	}
	return s + "."
}
