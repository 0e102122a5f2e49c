package observe

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/access/token"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/observe/changefeed"
	"github.com/dbbasic/station/framework/observe/logs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// ChangesQuery requests the changes after a cursor.
type ChangesQuery struct {
	Cursor  string             // the Next field of an earlier response; empty to start from now
	Objects []id.Object        // objects whose data changes are wanted; for others, only version, home and existence changes
	Logs    *storage.LogsQuery // filters the logs of Objects (all objects if empty) by Levels, Text and Fields; nil omits logs
	Only    token.Scope        // omits all changes to other objects
	Wait    time.Duration      // how long to wait for a change; 0 returns immediately
}

// Changes is a batch of changes from the change feed.
type Changes struct {
	Next    string    // the Cursor for the next request
	Missed  bool      // some changes were lost, so the client must reload its data
	Since   time.Time // if Missed is set, no log entry before this time was lost
	Objects []ChangedObject
	State   []ChangedKey
	Files   []ChangedFile
	Jobs    []id.Object  // objects whose waiting or failed jobs have changed
	Entries []logs.Entry // new log entries
}

// ChangedObject is the current state of an object that has changed.
type ChangedObject struct {
	model.Source            // Text is omitted
	Home         id.Station // the station that runs the object
	Gone         bool       // the object was deleted or taken out of service
	Module       bool       // the ID is that of a module in service
}

// ChangedKey is a change to a state key. Large values are omitted.
type ChangedKey struct {
	Object id.Object
	storage.StateChange
}

// ChangedFile is the current state of a file that has changed.
type ChangedFile struct {
	Object id.Object
	storage.File
}

// Approximate limits on a single Changes response.
const (
	maxChanges     = storage.MaxPage
	maxChangeBytes = 256 << 10
)

// LogOverlap is how far before the cursor's time a client might have missed log entries. An entry is timestamped when it is written,
// but is published only after its call has finished and, in a cluster, the commit has been replicated.
const LogOverlap = time.Minute

// cursor is a client's position in the change feed.
type cursor struct {
	station id.Station
	started int64  // when that station started, in Unix microseconds
	change  uint64 // the number of the last change seen
	time    int64  // in Unix seconds
}

func (m cursor) String() string {
	return fmt.Sprintf("%s.%d.%d.%d", m.station, m.started, m.change, m.time)
}

func parseCursor(s string) (m cursor, err error) {
	station, rest, _ := strings.Cut(s, ".")
	m.station = id.Station(station)
	if _, err := fmt.Sscanf(rest, "%d.%d.%d", &m.started, &m.change, &m.time); err != nil || m.String() != s {
		return m, errs.New(errs.Invalid, "bad_cursor", "%q is not a valid change feed cursor.", textutil.Clip(s, 64))
	}
	return m, nil
}

// Changes returns the changes made on any station after a cursor. If there are none yet, it waits for one. Only the last change
// to each key is included. An invalid cursor results in errs.Invalid (bad_cursor).
func (v *Views) Changes(ctx context.Context, q ChangesQuery) (Changes, error) {
	if v.Shared {
		return v.sharedChanges(ctx, q)
	}
	return v.localChanges(ctx, "", q)
}

// localChanges is Changes for the commits that this station stores.
func (v *Views) localChanges(ctx context.Context, _ id.Station, q ChangesQuery) (Changes, error) {
	last := v.Monitor.Changes.Follow()
	var at cursor
	if q.Cursor != "" {
		var err error
		if at, err = parseCursor(q.Cursor); err != nil {
			return Changes{}, err
		}
	}
	if at.station != v.Station || at.started != v.started.UnixMicro() {
		return v.resetCursor(at, last), nil
	}
	for until := time.Now().Add(q.Wait); ; {
		page := v.Monitor.Changes.Since(at.change, maxChanges, maxChangeBytes)
		if page.Missed {
			return v.resetCursor(at, last), nil
		}
		c := v.filterChanges(&q, page.Changes)
		at.change, at.time = page.Last, time.Now().Unix()
		c.Next = at.String()
		left := time.Until(until)
		if !c.isEmpty() || left <= 0 {
			return c, nil
		}
		if page.More == nil {
			continue
		}
		select {
		case <-page.More:
		case <-time.After(left):
		case <-ctx.Done():
			return c, errChangesTimeout(ctx)
		}
	}
}

func (c *Changes) isEmpty() bool {
	return len(c.Objects)+len(c.State)+len(c.Files)+len(c.Jobs)+len(c.Entries) == 0
}

func errChangesTimeout(ctx context.Context) error {
	return errs.Wrap(errs.Timeout, "observe.Changes", context.Cause(ctx), "The request timed out while waiting for changes.")
}

// resetCursor returns a reset event for a client whose cursor has expired.
func (v *Views) resetCursor(at cursor, last uint64) Changes {
	now := cursor{station: v.Station, started: v.started.UnixMicro(), change: last, time: time.Now().Unix()}
	c := Changes{Missed: true, Since: time.Now(), Next: now.String()}
	if at.time > 0 {
		c.Since = time.Unix(at.time, 0).Add(-LogOverlap)
	}
	return c
}

// filterChanges returns the changes that a query selects.
func (v *Views) filterChanges(q *ChangesQuery, all []changefeed.Change) (c Changes) {
	var filter *storage.LogFilter
	if q.Logs != nil {
		filter = storage.NewLogFilter(q.Logs)
	}
	for i := range all {
		change := &all[i]
		if !q.Only.Contains(change.Object) {
			continue
		}
		named := slices.Contains(q.Objects, change.Object)
		switch change.Kind {
		case changefeed.Object:
			c.Objects = append(c.Objects, v.changedObject(change.Object))
		case changefeed.Entry:
			if filter != nil && (named || len(q.Objects) == 0) && filter.Match(change.Entry) && !q.selectsOriginal(change) {
				c.Entries = append(c.Entries, logs.Entry{Object: change.Object, Entry: *change.Entry})
			}
		case changefeed.Key:
			if named {
				c.State = append(c.State, ChangedKey{Object: change.Object, StateChange: change.Key})
			}
		case changefeed.File:
			if named {
				c.Files = append(c.Files, ChangedFile{Object: change.Object, File: change.File})
			}
		case changefeed.Jobs:
			if named {
				c.Jobs = append(c.Jobs, change.Object)
			}
		}
	}
	return c
}

// selectsOriginal reports whether a log entry is the copy of an instance's entry that the query selects too.
func (q *ChangesQuery) selectsOriginal(c *changefeed.Change) bool {
	if !bytes.Contains(c.Entry.Fields, []byte(`"in_instance_log":true`)) {
		return false
	}
	var fields struct{ Instance string }
	onlyCopies := slices.ContainsFunc(q.Logs.Fields, func(f storage.FieldFilter) bool { return f.Name == "instance" })
	if onlyCopies || json.Unmarshal(c.Entry.Fields, &fields) != nil {
		return false
	}
	original := c.Object + ":" + id.Object(fields.Instance)
	return q.Only.Contains(original) && (len(q.Objects) == 0 || slices.Contains(q.Objects, original))
}

// changedObject returns the current state of an object or module.
func (v *Views) changedObject(object id.Object) ChangedObject {
	s, isModule, err := v.Sources.Current(object)
	if err != nil {
		return ChangedObject{Source: model.Source{Object: object}, Gone: true}
	}
	o := ChangedObject{Source: s, Home: v.Station, Module: isModule}
	if elsewhere := v.Cluster.Elsewhere(object); elsewhere != "" {
		o.Home = elsewhere
	}
	o.Text = nil
	return o
}
