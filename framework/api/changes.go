package api

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/observe"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	changesPause = 200 * time.Millisecond // between two events: what changes meanwhile is in the next one
	changesBeat  = 5 * time.Second        // between two that say how the stations are
	maxNamed     = 100                    // objects that a client names
)

// changes serves GET /api/changes: what changes on all stations, as Server-Sent Events with the cursor behind each as its id. Nothing is
// kept for a client that is slow: it learns that it has missed something.
func (x *exchange) changes(ctx context.Context, _ id.Object, p args) (fields, error) {
	q, err := x.changesQuery(p)
	if err != nil {
		return nil, err
	}
	var began, told time.Time // the last event, and the last one with the stations
	return nil, x.stream(ctx, func(ctx context.Context) (func() error, error) {
		pause(ctx, changesPause-time.Since(began))
		began = time.Now()
		q.Wait = max(changesBeat-time.Since(told), 0)
		look, cancel := context.WithTimeout(ctx, q.Wait+operationTimeout)
		defer cancel()
		c, err := x.Views.Changes(look, q)
		return func() error {
			row := changesRow(&c)
			if time.Since(told) >= changesBeat {
				told = time.Now()
				all, err := x.beats.last(ctx, x)
				if err != nil {
					return err
				}
				row = append(row, all...)
				if len(q.Objects) > 0 {
					row = append(row, "queued", x.Views.Queues(ctx, q.Objects))
				}
			}
			if err := x.sendChanges(&c, row); err != nil {
				return err
			}
			q.Cursor = c.Next
			return nil
		}, err
	})
}

// beats are what changes all the time. All clients share one, which is up to a second old: where many objects fail it costs much.
type beats struct {
	mu   sync.Mutex
	made time.Time
	row  fields
}

func (b *beats) last(ctx context.Context, x *exchange) (fields, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if time.Since(b.made) < time.Second {
		return b.row, nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), operationTimeout) // others want it, too, if the client leaves
	defer cancel()
	row, err := x.beat(ctx)
	if err == nil {
		b.row, b.made = slices.Clip(row), time.Now()
	}
	return row, err
}

func (x *exchange) beat(ctx context.Context) (fields, error) {
	stations := x.Cluster.Info(ctx)
	figures, err := x.figures(ctx, "", args{})
	if err != nil {
		return nil, err
	}
	summary, err := x.summary(ctx, "", args{})
	return fields{"stations", x.stationRows(&stations), "figures", figures, "summary", summary}, err
}

// changesQuery reads the parameters of /api/changes.
func (x *exchange) changesQuery(p args) (q observe.ChangesQuery, err error) {
	q.Cursor = p["cursor"]
	if id := x.r.Header.Get("Last-Event-Id"); id != "" { // a browser connects again to the same address
		q.Cursor = id
	}
	if names, some := p["object"]; some {
		for name := range strings.SplitSeq(names, ",") {
			object, err := id.ParseObject(name)
			if err != nil {
				return q, err
			}
			q.Objects = append(q.Objects, object)
		}
	}
	if len(q.Objects) > maxNamed {
		return q, errs.New(errs.Invalid, "bad_parameter", `"object" has up to %d ids, separated by commas.`, maxNamed)
	}
	wanted, err := wants(p, "logs")
	if err != nil {
		return q, err
	}
	filter, err := logsQuery("", p, changesParams)
	if err != nil {
		return q, err
	}
	if wanted {
		filter.Cursor, filter.Limit = "", storage.MaxPage
		q.Logs = &filter
	} else if len(filter.Levels)+len(filter.Text)+len(filter.Fields) > 0 {
		return q, errs.New(errs.Invalid, "bad_parameter", `Only log entries can be filtered: add "logs=true".`)
	}
	return q, nil
}

// changesRow gives what an event says of changes.
func changesRow(c *observe.Changes) fields {
	var row fields
	add := func(name string, list []fields) {
		if len(list) > 0 {
			row = append(row, name, list)
		}
	}
	if c.Missed {
		row = fields{"reset", true, "since", c.Since}
	}
	add("objects", rows(c.Objects, func(o *observe.ChangedObject) fields {
		if o.Gone {
			return fields{"object_id", o.Object, "deleted", true}
		}
		return append(objectRow(&o.Source), "home", o.Home)
	}))
	add("state", rows(c.State, func(k *observe.ChangedKey) fields {
		var value any
		if k.Value != nil {
			value = json.RawMessage(k.Value)
		}
		return fields{"object_id", k.Object, "key", k.Key, "value", value, "deleted", some(k.Deleted)}
	}))
	add("files", rows(c.Files, func(f *observe.ChangedFile) fields {
		if f.Deleted {
			return fields{"object_id", f.Object, "name", f.Name, "deleted", true}
		}
		return append(fields{"object_id", f.Object}, fileRow(&f.File)...)
	}))
	add("logs", rows(c.Entries, logRow))
	if len(c.Jobs) > 0 {
		row = append(row, "jobs", c.Jobs)
	}
	return row
}

// sendChanges sends an event. Errors: errs.Busy where too much is in memory.
func (x *exchange) sendChanges(c *observe.Changes, row fields) error {
	size := int64(0)
	for i := range c.Entries {
		size += int64(len(c.Entries[i].Message) + len(c.Entries[i].Fields))
	}
	if err := x.acquire(bodyMemory, size); err != nil {
		return err
	}
	defer x.release()
	text, err := textOf(row)
	if err == nil {
		x.event("id: %s\ndata: %s\n", c.Next, text)
	}
	return err
}
