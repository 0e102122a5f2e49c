// Package pluginhost starts the plugin processes of a station, watches them, and starts them again when they die. It
// knows what every plugin has in common and nothing of what one is for; it never restarts a station's work, only the
// process that did it.
package pluginhost

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"slices"
	"sync"

	"github.com/dbbasic/station/sdk/plugin"
)

// Command is how to run a plugin.
type Command struct {
	Path   string
	Args   []string // without the program's name
	SHA256 string   // of the program, 64 hex digits; any program at Path is run where it is empty
	Env    []string // names of variables that the plugin inherits beside those that every plugin does
}

// Spec says which plugin to run.
type Spec struct {
	Kind     plugin.Kind
	Name     string // as people know it: "tsv", "http"
	Command  Command
	Listener *os.File // the socket on which a transport answers; nil for others
}

// Host is what all plugins of one kernel share: the lifeline, and the private
// folder of their sockets. Close it once their supervisors have stopped.
type Host struct {
	log      *slog.Logger
	run      *runDir
	lifeline *os.File // the end that plugins read
	alive    *os.File // the end that the kernel holds; it must stay referenced

	processors int // of the kernel, when it started

	mu          sync.Mutex
	supervisors []*Supervisor // those that have not ended, in the order in which they began
}

// New prepares to run plugins. The sockets of kernels that were killed are swept.
func New(log *slog.Logger) (*Host, error) {
	run, err := newRunDir(os.TempDir())
	if err != nil {
		return nil, fmt.Errorf("private folder for the plugins' sockets: %w", err)
	}
	r, w, err := os.Pipe()
	if err != nil {
		run.remove()
		return nil, fmt.Errorf("lifeline of the plugins: %w", err)
	}
	return &Host{log: log, run: run, lifeline: r, alive: w, processors: runtime.GOMAXPROCS(0)}, nil
}

// Close ends whatever plugin is still there and removes the sockets' folder.
func (h *Host) Close() {
	_ = h.alive.Close() // plugins end when they see it; there is no other use of the pipe
	_ = h.lifeline.Close()
	h.run.remove()
}

func (h *Host) register(s *Supervisor) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.supervisors = append(h.supervisors, s)
}

// drop takes a supervisor that has ended off the list: a station that restarts within its process has others.
func (h *Host) drop(s *Supervisor) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.supervisors = slices.DeleteFunc(h.supervisors, func(other *Supervisor) bool { return other == s })
}

// Plugins says how all plugins are that have not been ended, in the order in which their supervision began.
func (h *Host) Plugins() []Status {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := make([]Status, len(h.supervisors))
	for i, s := range h.supervisors {
		all[i] = s.Status()
	}
	return all
}

// Ask starts a plugin to learn who it is and what can be set, and ends it. It is not configured and gets no listener.
func (h *Host) Ask(ctx context.Context, s Spec) (plugin.Info, error) {
	p, err := h.start(ctx, s)
	if err != nil {
		return plugin.Info{}, err
	}
	p.kill() // there is nothing that it could lose
	return p.Info, nil
}
