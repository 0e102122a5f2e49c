package instances

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	// maxWaitingCopies limits the log entries that wait to be copied to one script's log.
	maxWaitingCopies = 100
	// maxCopyBytes limits a copy's message, and its fields.
	maxCopyBytes = 8 << 10
)

var copiedLevels = []storage.Level{storage.Warning, storage.Error, storage.Critical}

// logCopies holds the entries that wait to be copied to a script's log.
type logCopies struct {
	waiting []kernel.InstanceFailure
	dropped int
}

// CopyLog copies the warnings and errors that an instance logged during a call to its script's log, because a search cannot open the log of
// every instance. It does not block: a successful call must not wait for its script, which may be its caller or be on another station.
func (m *Manager) CopyLog(e *kernel.CallEvent) {
	if len(e.Logged) == 0 || !e.Call.Object.IsInstance() {
		return
	}
	for i := range e.Logged {
		entry := &e.Logged[i]
		if !slices.Contains(copiedLevels, entry.Level) {
			continue
		}
		m.queueCopy(e.Call.Object.Script(), kernel.InstanceFailure{
			RequestID: e.Call.RequestID, Version: e.Version, Level: entry.Level,
			Message: textutil.Clip(entry.Message, maxCopyBytes), Fields: copiedFields(e, entry.Fields),
		})
	}
}

// copiedFields adds the fields with which the kernel marks the copy of a failure. It omits the entry's own fields if they are too large.
func copiedFields(e *kernel.CallEvent, fields []byte) []byte {
	var own map[string]json.RawMessage
	if len(fields) <= maxCopyBytes {
		_ = json.Unmarshal(fields, &own) // an entry's fields are a JSON object, or empty
	}
	all := map[string]json.RawMessage{}
	maps.Copy(all, own)
	all["instance"] = fmt.Appendf(nil, "%q", e.Call.Object.Name()) // Go and JSON quote a valid name the same way
	all["in_instance_log"] = fmt.Append(nil, e.LogStored)
	encoded, _ := json.Marshal(all) // cannot fail: all values are valid JSON
	return encoded
}

func (m *Manager) queueCopy(script id.Object, f kernel.InstanceFailure) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.copies[script]
	if c == nil {
		c = &logCopies{}
		m.copies[script] = c
		go m.writeCopies(script)
	}
	if len(c.waiting) == maxWaitingCopies {
		c.dropped++
		return
	}
	c.waiting = append(c.waiting, f)
}

// writeCopies writes a script's waiting copies until none are left.
func (m *Manager) writeCopies(script id.Object) {
	for next := m.takeCopies(script); len(next) > 0; next = m.takeCopies(script) {
		for _, f := range next {
			if err := m.LogFailure(context.Background(), script, f); err != nil {
				m.Log.Warn("cannot copy instances' log entries to their script's log", "object", script, "error", err)
				break
			}
		}
	}
}

// takeCopies removes and returns a script's waiting copies. If there are none, the next copy starts a new writer.
func (m *Manager) takeCopies(script id.Object) []kernel.InstanceFailure {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.copies[script]
	taken := c.waiting
	if c.dropped > 0 {
		message := fmt.Sprintf("%d more warnings and errors of instances were not copied to this log", c.dropped)
		taken = append(taken, kernel.InstanceFailure{Level: storage.Warning, Message: message})
	}
	*c = logCopies{}
	if len(taken) == 0 {
		delete(m.copies, script)
	}
	return taken
}
