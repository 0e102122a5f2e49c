package replication

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// A damaged replica is repaired by replacing it with the home's, if that is intact. The replacement starts a new incarnation in storage,
// which ends the loss. A damaged home first hands its script to a station that is intact; see package cluster.

// maxRepairPause limits the pause between two attempts to repair a replica. The pause doubles, because each may download the object.
const maxRepairPause = 10 * time.Minute

var errCannotRepair = errors.New("the home has no intact replica that contains this one")

// backoff schedules the attempts to repair an object.
type backoff struct {
	next  time.Time
	pause time.Duration
}

// scheduleRepairs starts the repairs that are due for the losses of the last review. It takes the previous schedule and returns the next.
func (c *Replicator) scheduleRepairs(previous map[id.Object]backoff) map[id.Object]backoff {
	c.mu.Lock()
	losses, writable := c.found.losses, c.found.writable
	c.mu.Unlock()
	if !writable {
		return previous
	}
	due := map[id.Object]backoff{}
	for _, loss := range losses {
		l, known := c.Registry.Ownership(loss.Object)
		if !known || l.Home == c.Station || !l.IsOpen() {
			continue
		}
		b := previous[loss.Object]
		if time.Now().After(b.next) {
			b.pause = min(max(2*b.pause, tick), maxRepairPause)
			b.next = time.Now().Add(b.pause)
			c.mu.Lock()
			c.scheduleCatchUp(loss.Object, l.Home, l.Epoch)
			c.pulls.wanted[loss.Object].repair = true
			c.mu.Unlock()
		}
		due[loss.Object] = b
	}
	return due
}

// repair replaces a damaged replica with the home's. It returns an error only if it has emptied the replica and could not refill it.
// Otherwise, health still reports the loss. The caller holds the pulling lock.
func (c *Replicator) repair(ctx context.Context, object id.Object, home id.Station, epoch uint64) error {
	before := c.objectState(object).at
	t := transfer{Replicator: c, object: object, from: home, epoch: epoch, repairs: true}
	switch err := t.run(ctx); {
	case err == nil:
		c.Log.Warn("a damaged replica was repaired from the object's home", "object", object, "home", home)
	case c.objectState(object).at != before:
		return err
	case !errors.Is(err, errCannotRepair):
		c.Log.Warn("cannot repair a damaged replica", "object", object, "home", home, "error", err)
	}
	return nil
}

// replaceIfRestored makes the first copy of an object that may have been restored replace the replica. A restore keeps version numbers of
// the deleted object, and only a replacement can store versions below the newest.
func (t *transfer) replaceIfRestored(ctx context.Context) error {
	source, _ := t.Registry.Source(t.object)
	if source.Earlier == 0 {
		return nil
	}
	t.replace = true
	info, err := storage.FindObject(ctx, t.Store.Objects, t.object)
	if err == nil && info.Head <= source.Earlier { // the newest version must arrive first
		return errOtherIncarnation(t.object)
	}
	return err
}

// versionsPage is the size in bytes after which a response has no further versions.
const versionsPage = 1 << 20

// versionsRequest requests an object's source versions, except those with the given numbers.
type versionsRequest struct {
	Object id.Object `json:"object"`
	Except []uint64  `json:"except"`
}

// intactVersions returns a page of the requested versions with their source. It omits the damaged ones, which storage reports as a loss.
func (c *Replicator) intactVersions(ctx context.Context, _ id.Station, q versionsRequest) (all []storage.Version, failed error) {
	size := 0
	err := model.EachVersion(ctx, c.Store, q.Object, func(listed *storage.Version) bool {
		if slices.Contains(q.Except, listed.Number) {
			return false
		}
		v, err := c.Store.Version(ctx, q.Object, listed.Number)
		if err == nil {
			all, size = append(all, v), size+len(v.Text)
		} else if !errs.Is(err, errs.Corrupt) {
			failed = err
		}
		return failed != nil || size >= versionsPage
	})
	return all, cmp.Or(err, failed)
}

// fetchLostVersions returns the peer's versions that are damaged or missing here. Parts do not carry versions, but replacing a replica ends
// all of its losses.
func (t *transfer) fetchLostVersions(ctx context.Context) ([]storage.Version, error) {
	if t.object.IsInstance() {
		return nil, nil
	}
	q := versionsRequest{Object: t.object}
	if _, err := q.readAll(ctx, t.Station, t.intactVersions); err != nil {
		return nil, err
	}
	return q.readAll(ctx, t.from, t.remote.versions)
}

// readAll returns all pages of a station's versions, and adds their numbers to q.Except.
func (q *versionsRequest) readAll(
	ctx context.Context, at id.Station, read rpc.Func[id.Station, versionsRequest, []storage.Version],
) (all []storage.Version, err error) {
	for {
		page, err := read(ctx, at, *q)
		if err != nil || len(page) == 0 {
			return all, err
		}
		for _, v := range page {
			all, q.Except = append(all, v), append(q.Except, v.Number)
		}
	}
}
