package api

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/cluster"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/observe"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	changesPause      = 200 * time.Millisecond // minimum interval between events; changes in between are batched
	heartbeatInterval = 5 * time.Second        // interval between heartbeats
	maxFollowed       = 100                    // objects that one client may follow by ID
)

// changes serves GET /api/changes. It streams the changes on all stations as Server-Sent Events. Event IDs are cursors.
// Nothing is buffered for a slow client, which receives a reset event instead.
func (x monitorHandler) changes(ctx context.Context, _ id.Object, p args) error {
	q, err := x.changesQuery(p)
	if err != nil {
		return err
	}
	var lastEvent, lastBeat time.Time
	return x.stream(ctx, func(ctx context.Context) (func() error, error) {
		timeutil.Sleep(ctx, changesPause-time.Since(lastEvent))
		lastEvent = time.Now()
		q.Wait = max(heartbeatInterval-time.Since(lastBeat), 0)
		pollCtx, cancel := context.WithTimeout(ctx, q.Wait+x.req.operationTimeout())
		defer cancel()
		c, err := x.Views.Changes(pollCtx, q)
		return func() error {
			event := toChangeEvent(&c)
			if time.Since(lastBeat) >= heartbeatInterval {
				lastBeat = time.Now()
				heartbeat, err := x.req.heartbeats.last(ctx, x)
				if err != nil {
					return err
				}
				event.Heartbeat = heartbeat
				if len(q.Objects) > 0 {
					event.Queued = x.Views.Queues(ctx, q.Objects)
				}
			}
			if err := x.sendChanges(&c, event); err != nil {
				return err
			}
			q.Cursor = c.Next
			return nil
		}, err
	})
}

// heartbeatCache caches the heartbeat for up to a second. All clients share the cache, because the heartbeat is expensive to
// compute when many objects are failing.
type heartbeatCache struct {
	mu        sync.Mutex
	made      time.Time
	heartbeat *apitypes.Heartbeat
}

func (b *heartbeatCache) last(ctx context.Context, x monitorHandler) (*apitypes.Heartbeat, error) {
	if x.req.scope() != "" { // the cached heartbeat covers all objects
		ctx, cancel := context.WithTimeout(ctx, x.req.operationTimeout())
		defer cancel()
		return x.buildHeartbeat(ctx)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if time.Since(b.made) < time.Second {
		return b.heartbeat, nil
	}
	// Other clients need the result even if this client disconnects.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), x.req.operationTimeout())
	defer cancel()
	heartbeat, err := x.buildHeartbeat(ctx)
	if err == nil {
		b.heartbeat, b.made = heartbeat, time.Now()
	}
	return heartbeat, err
}

func (x monitorHandler) buildHeartbeat(ctx context.Context) (*apitypes.Heartbeat, error) {
	var stations cluster.Info
	if x.req.scope() == "" {
		stations = x.Cluster.Info(ctx)
	}
	stats, err := x.stats(ctx, "", args{})
	if err != nil {
		return nil, err
	}
	summary, err := x.summary(ctx, "", args{})
	if err != nil {
		return nil, err
	}
	return &apitypes.Heartbeat{Stations: x.req.toStations(&stations), Stats: stats.Stats, Summary: summary.HealthSummary}, nil
}

// changesQuery parses the parameters of /api/changes.
func (x monitorHandler) changesQuery(p args) (q observe.ChangesQuery, err error) {
	q.Cursor, q.Only = p["cursor"], x.req.scope()
	if id := x.req.r.Header.Get("Last-Event-Id"); id != "" { // overrides the cursor, because a browser reconnects with the original URL
		q.Cursor = id
	}
	if names, some := p["object"]; some {
		for name := range strings.SplitSeq(names, ",") {
			object, err := id.ParseObject(name)
			if err == nil {
				err = x.req.allow(read, object)
			}
			if err != nil {
				return q, err
			}
			q.Objects = append(q.Objects, object)
		}
	}
	if len(q.Objects) > maxFollowed {
		return q, errs.New(errs.Invalid, "bad_parameter", `The parameter "object" accepts at most %d comma-separated IDs.`, maxFollowed)
	}
	filter, err := logsQuery("", p, changesParams)
	if err != nil {
		return q, err
	}
	if p.is("logs") {
		filter.Cursor, filter.Limit = "", storage.MaxPage
		q.Logs = &filter
	} else if len(filter.Levels)+len(filter.Text)+len(filter.Fields) > 0 {
		return q, errs.New(errs.Invalid, "bad_parameter", `Filters apply only to log entries. Add "logs=true" to the query.`)
	}
	return q, nil
}

func toChangeEvent(c *observe.Changes) *apitypes.ChangeEvent {
	event := &apitypes.ChangeEvent{
		Reset: c.Missed,
		State: orNil(convertAll(c.State, toKeyChange)),
		Files: orNil(convertAll(c.Files, toFileChange)),
		Logs:  orNil(convertAll(c.Entries, toStoredLogEntry)),
		Jobs:  orNil(c.Jobs),
	}
	for i := range c.Objects {
		if o := &c.Objects[i]; o.Module {
			event.Modules = append(event.Modules, o.Object)
		} else {
			event.Objects = append(event.Objects, toObjectChange(o))
		}
	}
	if c.Missed {
		event.Since = new(apitypes.Time(c.Since))
	}
	return event
}

func toObjectChange(o *observe.ChangedObject) apitypes.ObjectChange {
	if o.Gone {
		return apitypes.ObjectChange{ObjectID: o.Object, Deleted: true}
	}
	return apitypes.ObjectChange{ObjectID: o.Object, Script: new(toScript(&o.Source)), Home: o.Home}
}

func toKeyChange(k *observe.ChangedKey) apitypes.KeyChange {
	return apitypes.KeyChange{ObjectID: k.Object, Key: k.Key, Value: k.Value, Deleted: k.Deleted}
}

func toFileChange(f *observe.ChangedFile) apitypes.FileChange {
	if f.Deleted {
		return apitypes.FileChange{ObjectID: f.Object, Name: f.Name, Deleted: true}
	}
	return apitypes.FileChange{ObjectID: f.Object, Name: f.Name, FileInfo: new(toFile(&f.File).FileInfo)}
}

// sendChanges sends an event. It returns errs.Busy if the memory quota is exhausted.
func (x monitorHandler) sendChanges(c *observe.Changes, event *apitypes.ChangeEvent) error {
	size := int64(0)
	for i := range c.Entries {
		size += int64(len(c.Entries[i].Message) + len(c.Entries[i].Fields))
	}
	if err := x.req.acquire(bodyMemory, size); err != nil {
		return err
	}
	defer x.req.release()
	text, err := encodeJSON(event)
	if err == nil {
		x.req.event("id: %s\ndata: %s\n", c.Next, text)
	}
	return err
}
