package instances

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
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
	waiting []logCopy
	dropped int
}

// logCopy is the copy of an instance's log entry.
type logCopy struct {
	Level   storage.Level
	Message string
	Fields  []byte
}

// CopyLog implements kernel.Options.CopyLog. It copies the warnings and errors of an instance's call to its script's log, because a search
// cannot open the log of every instance. Only a failed call waits, so that its error is in the log when the client sees it.
func (m *Manager) CopyLog(e kernel.CallEvent) {
	script := e.Call.Object.Script()
	for i := range e.Logged {
		entry := &e.Logged[i]
		if !slices.Contains(copiedLevels, entry.Level) {
			continue
		}
		c := logCopy{Level: entry.Level, Message: textutil.Clip(entry.Message, maxCopyBytes), Fields: copiedFields(&e, entry.Fields)}
		if e.Failed && i == len(e.Logged)-1 {
			m.logAtScript(script, []logCopy{c})
		} else {
			m.queueCopy(script, c)
		}
	}
}

func (m *Manager) logAtScript(script id.Object, copies []logCopy) {
	if err := m.at.log(context.Background(), script, copies); err != nil {
		m.Log.Warn("cannot copy instances' log entries to their script's log", "object", script, "error", err)
	}
}

func (m *Manager) logHere(ctx context.Context, script id.Object, copies []logCopy) error {
	return m.Kernel.UpdateJobs(ctx, script, model.AnyCondition, func(_ context.Context, tx kernel.Tx) (err error) {
		for _, c := range copies {
			err = errors.Join(err, tx.Log(c.Level, c.Message, c.Fields))
		}
		return err
	})
}

// copiedFields adds the fields that mark a copy. It omits the entry's own fields if they are too large.
func copiedFields(e *kernel.CallEvent, fields []byte) []byte {
	var own map[string]json.RawMessage
	if len(fields) <= maxCopyBytes {
		_ = json.Unmarshal(fields, &own) // an entry's fields are a JSON object, or empty
	}
	all := map[string]json.RawMessage{}
	maps.Copy(all, own)
	all["instance"] = fmt.Appendf(nil, "%q", e.Call.Object.Name()) // Go and JSON quote a valid name the same way
	all["in_instance_log"] = fmt.Append(nil, e.LogStored)
	encoded, _ := json.Marshal(all)                                     // cannot fail: all values are valid JSON
	encoded, _ = model.WithOrigin(encoded, e.Call.RequestID, e.Version) // cannot fail: encoded is an object
	return encoded
}

func (m *Manager) queueCopy(script id.Object, f logCopy) {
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
		m.logAtScript(script, next)
	}
}

// takeCopies removes and returns a script's waiting copies. If there are none, the next copy starts a new writer.
func (m *Manager) takeCopies(script id.Object) []logCopy {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.copies[script]
	taken := c.waiting
	if c.dropped > 0 {
		message := fmt.Sprintf("%d more warnings and errors of instances were not copied to this log", c.dropped)
		taken = append(taken, logCopy{Level: storage.Warning, Message: message})
	}
	*c = logCopies{}
	if len(taken) == 0 {
		delete(m.copies, script)
	}
	return taken
}
