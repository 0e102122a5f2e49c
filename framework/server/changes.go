package server

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/observe"
	"github.com/dbbasic/station/framework/observe/changefeed"
	"github.com/dbbasic/station/framework/observe/logs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// How much Changes gives at once, about.
const (
	mostChanges     = storage.MaxPage
	mostChangeBytes = 256 << 10
)

// overlap is how much earlier than he left somebody may lack log entries: an entry has the time at which its call wrote it, and is
// told when the call has ended and, in a cluster, its home has sent a copy.
const overlap = time.Minute

// mark is how far somebody has got who follows changes.
type mark struct {
	station id.Station
	started int64  // that station, in microseconds since 1970
	change  uint64 // in its feed
	time    int64  // in seconds since 1970
}

func (m mark) String() string {
	return fmt.Sprintf("%s.%d.%d.%d", m.station, m.started, m.change, m.time)
}

func parseMark(s string) (m mark, err error) {
	station, rest, _ := strings.Cut(s, ".")
	m.station = id.Station(station)
	if _, err := fmt.Sscanf(rest, "%d.%d.%d", &m.started, &m.change, &m.time); err != nil || m.String() != s {
		return m, errs.New(errs.Invalid, "bad_cursor", "%q is not a cursor of changes.", textutil.Clip(s, 64))
	}
	return m, nil
}

// Changes gives what has changed behind a cursor, on all stations, and waits for a change if there is none. Of several changes of
// the same key only the last one is given. Errors: errs.Invalid (bad_cursor).
func (h *Host) Changes(ctx context.Context, q observe.ChangesQuery) (observe.Changes, error) {
	last := h.changes.Follow()
	var at mark
	if q.Cursor != "" {
		var err error
		if at, err = parseMark(q.Cursor); err != nil {
			return observe.Changes{}, err
		}
	}
	if at.station != h.station || at.started != h.started.UnixMicro() {
		return h.missed(at, last), nil
	}
	for until := time.Now().Add(q.Wait); ; {
		page := h.changes.Since(at.change, mostChanges, mostChangeBytes)
		if page.Missed {
			return h.missed(at, last), nil
		}
		c := h.pick(&q, page.Changes)
		at.change, at.time = page.Last, time.Now().Unix()
		c.Next = at.String()
		left := time.Until(until)
		if len(c.Objects)+len(c.State)+len(c.Files)+len(c.Jobs)+len(c.Entries) > 0 || left <= 0 {
			return c, nil
		}
		if page.More == nil {
			continue
		}
		select {
		case <-page.More:
		case <-time.After(left):
		case <-ctx.Done():
			return c, errs.Wrap(errs.Timeout, "kernel.Changes", context.Cause(ctx), "Nothing has changed in time.")
		}
	}
}

// missed has somebody go on behind a change, of whom nobody knows what he has missed.
func (h *Host) missed(at mark, last uint64) observe.Changes {
	now := mark{station: h.station, started: h.started.UnixMicro(), change: last, time: time.Now().Unix()}
	c := observe.Changes{Missed: true, Since: time.Now(), Next: now.String()}
	if at.time > 0 {
		c.Since = time.Unix(at.time, 0).Add(-overlap)
	}
	return c
}

// pick gives those changes for which a query asks.
func (h *Host) pick(q *observe.ChangesQuery, all []changefeed.Change) (c observe.Changes) {
	var filter *storage.LogFilter
	if q.Logs != nil {
		filter = storage.NewLogFilter(q.Logs)
	}
	for i := range all {
		change := &all[i]
		named := slices.Contains(q.Objects, change.Object)
		switch change.Kind {
		case changefeed.Object:
			if o, is := h.changed(change.Object); is {
				c.Objects = append(c.Objects, o)
			}
		case changefeed.Entry:
			if filter != nil && (named || len(q.Objects) == 0) && filter.Takes(change.Entry) {
				c.Entries = append(c.Entries, logs.Entry{Object: change.Object, Entry: *change.Entry})
			}
		case changefeed.Key:
			if named {
				c.State = append(c.State, observe.ChangedKey{Object: change.Object, StateChange: change.Key})
			}
		case changefeed.File:
			if named {
				c.Files = append(c.Files, observe.ChangedFile{Object: change.Object, File: change.File})
			}
		case changefeed.Jobs:
			if named {
				c.Jobs = append(c.Jobs, change.Object)
			}
		}
	}
	return c
}

// changed gives an object as it is now; is is false for a module.
func (h *Host) changed(object id.Object) (o observe.ChangedObject, is bool) {
	s, err := h.Sources.Lookup(object)
	if err != nil {
		return observe.ChangedObject{Source: model.Source{Object: object}, Gone: true}, true
	}
	o = observe.ChangedObject{Source: s.Source, Home: h.station}
	if elsewhere := h.Cluster.Elsewhere(object); elsewhere != "" {
		o.Home = elsewhere
	}
	o.Text = nil
	return o, s.Script != nil
}
