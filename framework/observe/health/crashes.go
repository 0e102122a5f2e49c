package health

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/storage/folder"
)

const (
	// crashWindow is the longest gap between two crashes of a series. A series is a problem until this long after its last crash.
	crashWindow = 15 * time.Minute
	// runningFile exists in the data folder from startup to an orderly shutdown. It holds the station's series of crashes.
	runningFile = "running"
	// stationProcess names the station's own process in messages.
	stationProcess = "The station"
)

// Crashes counts the unclean exits of a station and of its plugins. It is safe for concurrent use.
type Crashes struct {
	file string
	log  *slog.Logger

	mu     sync.Mutex
	series map[string]crashSeries // by the process's name in messages
}

type crashSeries struct {
	Count int       `json:"count"`
	First time.Time `json:"first"`
	Last  time.Time `json:"last"`
}

func (s crashSeries) isRecent() bool { return time.Since(s.Last).Abs() < crashWindow }

// next returns the series after another crash.
func (s crashSeries) next() crashSeries {
	if !s.isRecent() {
		s = crashSeries{First: time.Now()}
	}
	return crashSeries{Count: s.Count + 1, First: s.First, Last: time.Now()}
}

// NewCrashes returns Crashes for the station with the given data folder.
func NewCrashes(data string, log *slog.Logger) *Crashes {
	return &Crashes{file: filepath.Join(data, runningFile), log: log, series: map[string]crashSeries{}}
}

// Started counts a crash if the previous process did not call Stopped. The caller must hold the data folder's lock.
func (c *Crashes) Started() {
	var own crashSeries
	text, err := os.ReadFile(c.file)
	if !errors.Is(err, fs.ErrNotExist) {
		_ = json.Unmarshal(text, &own) // a damaged file starts a new series
		own = own.next()
		c.log.Warn("the station was not shut down cleanly; it crashed or was killed, or the machine went down", "recent_crashes", own.Count)
	}
	c.mu.Lock()
	c.series[stationProcess] = own
	c.mu.Unlock()
	text, err = json.Marshal(own)
	if err == nil {
		err = folder.ReplaceFile(c.file, text)
	}
	if err != nil {
		c.log.Warn("cannot record that the station is running; its next crash may not be reported", "error", err)
	}
}

// Stopped records an orderly shutdown. The caller must hold the data folder's lock. Do not defer the call, because a panic is a crash.
func (c *Crashes) Stopped() {
	if err := os.Remove(c.file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.log.Warn("cannot record the shutdown; the next start will report a crash", "error", err)
	}
}

// PluginCrashed counts a crash of a plugin.
func (c *Crashes) PluginCrashed(p pluginhost.Spec) {
	name := fmt.Sprintf("The %s plugin %q", p.Kind, p.Name)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.series[name] = c.series[name].next()
}

// Reasons returns one problem that names the processes that have crashed repeatedly, if there are any.
func (c *Crashes) Reasons(context.Context) []Reason {
	c.mu.Lock()
	defer c.mu.Unlock()
	var sentences []string
	for _, name := range slices.Sorted(maps.Keys(c.series)) {
		if s := c.series[name]; s.Count > 1 && s.isRecent() {
			when := span(uint64(s.Count), s.First, s.Last, time.Now())
			sentences = append(sentences, fmt.Sprintf("%s crashed or was killed %d times %s.", name, s.Count, when))
		}
	}
	if len(sentences) == 0 {
		return nil
	}
	return []Reason{{
		Kind: ReasonCrashes, Grade: Critical, Problem: strings.Join(sentences, " "),
		Advice: `Check the station's log for the cause, and "dmesg" for a lack of memory.`,
	}}
}
