// Package metrics counts a station's calls and commits, and renders these counts and the plugins' metrics as a Prometheus
// page. Label cardinality is bounded, regardless of which objects exist and how they respond.
package metrics

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
)

// MaxClasses is the maximum number of folders with their own class. Objects in any additional folders share the class Other.
const MaxClasses = 20

// Reserved class names. They cannot collide with a folder, because IDs start with a letter or a digit.
const (
	Root    = "."        // scripts at the top level
	Other   = "_other"   // folders beyond MaxClasses
	Unknown = "_unknown" // calls to objects that are not in service
)

// Calls counts calls by class, which is the first folder in the object's script path. A nil *Calls counts
// nothing.
type Calls struct {
	root, other, unknown *Class

	mu      sync.RWMutex
	folders map[string]*Class
}

// NewCalls returns a Calls with all counters at zero.
func NewCalls() *Calls {
	return &Calls{root: &Class{name: Root}, other: &Class{name: Other}, unknown: &Class{name: Unknown}, folders: map[string]*Class{}}
}

// Class returns the class for a script path, or the Unknown class if path is empty. It returns nil if c is nil.
func (c *Calls) Class(path string) *Class {
	if c == nil {
		return nil
	}
	if path == "" {
		return c.unknown
	}
	folder, _, inFolder := strings.Cut(path, "/")
	if !inFolder {
		return c.root
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	class := c.folders[folder]
	if class == nil && len(c.folders) >= MaxClasses {
		return c.other
	}
	if class == nil {
		class = &Class{name: folder}
		c.folders[folder] = class
	}
	return class
}

// all returns every class.
func (c *Calls) all() []*Class {
	c.mu.RLock()
	defer c.mu.RUnlock()
	list := []*Class{c.root, c.other, c.unknown}
	for _, class := range c.folders {
		list = append(list, class)
	}
	return list
}

// methods are the values of the method label. Any other method is counted as the last entry.
var methods = [...]string{"GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS", "other"}

func methodIndex(method string) int {
	if i := slices.Index(methods[:], method); i >= 0 {
		return i
	}
	return len(methods) - 1
}

// outcomes is an upper bound on the number of error kinds, plus one for success.
const outcomes = 40

// Class counts the calls in one class. A nil *Class counts nothing.
type Class struct {
	name string
	by   [len(methods)]atomic.Pointer[tally] // nil until the first call with that method
}

// tally counts the calls that use one HTTP method.
type tally struct {
	outcomes [outcomes]atomic.Uint64 // index 0 is success; otherwise 1 + the error kind
	seconds  *plugin.Buckets
}

// durations returns histogram buckets that range from a call served from memory to the longest possible call.
func durations() *plugin.Buckets { return plugin.NewDurations(5, 30) }

// Count records one call. took includes the time spent waiting. Errors are counted by kind, not by code, because
// scripts can define their own codes.
func (c *Class) Count(method string, err error, took time.Duration) {
	if c == nil {
		return
	}
	by := &c.by[methodIndex(method)]
	t := by.Load()
	if t == nil {
		by.CompareAndSwap(nil, &tally{seconds: durations()})
		t = by.Load()
	}
	outcome := 0
	if err != nil {
		outcome = 1 + int(errs.KindOf(err))
	}
	t.outcomes[min(outcome, outcomes-1)].Add(1)
	t.seconds.Observe(took.Seconds())
}

// outcomeName returns the label value of an outcome.
func outcomeName(i int) string {
	if i == 0 {
		return "ok"
	}
	return errs.Kind(i - 1).String()
}

// Commits counts the commits sent to storage. A nil *Commits counts nothing.
type Commits struct {
	durable, failed atomic.Uint64
	size            *plugin.Buckets // commits per batch
	seconds         *plugin.Buckets // time until storage responds
}

// NewCommits returns a Commits with all counters at zero.
func NewCommits() *Commits {
	return &Commits{
		size:    plugin.NewBuckets(1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024),
		seconds: durations(),
	}
}

// Batch records a batch of commits. size is the number of commits, and durable is how many of them were stored.
func (c *Commits) Batch(size, durable int, took time.Duration) {
	if c == nil {
		return
	}
	c.durable.Add(uint64(durable))
	c.failed.Add(uint64(size - durable))
	c.size.Observe(float64(size))
	c.seconds.Observe(took.Seconds())
}
