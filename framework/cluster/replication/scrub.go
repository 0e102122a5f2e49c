package replication

import (
	"context"
	"io"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	// maxConcurrentScrubs limits how many objects a scrub reads at once. The station serves calls meanwhile.
	maxConcurrentScrubs = 2
	// scrubRetries is how often a scrub reads an object again, a tick apart, before it fails.
	scrubRetries = 3
)

// Scrub makes a station read all of its replicas, because storage finds damage only in what it reads. Damage is not an error: when Scrub
// returns nil, that station's Status includes it. The bytes count toward its SyncProgress. Errors: those of storage and of package rpc.
func (c *Replicator) Scrub(ctx context.Context, station id.Station) error {
	_, err := c.remote.scrub(ctx, station, struct{}{})
	return err
}

// scrubber is the part of a Replicator that serves Scrub.
type scrubber struct{ *Replicator }

func (c scrubber) serve(ctx context.Context, _ id.Station, none struct{}) (struct{}, error) {
	reads, reading := errgroup.WithContext(ctx)
	reads.SetLimit(maxConcurrentScrubs)
	for script := range c.Registry.Ownerships() {
		objects := []id.Object{script}
		lister(c).each(script, script, func(name id.Object, _ lineage.CommitID) bool {
			objects = append(objects, name)
			return true
		})
		for _, object := range objects {
			reads.Go(func() error { return c.verify(reading, object) })
		}
	}
	if err := reads.Wait(); err != nil {
		return none, err
	}
	return none, c.awaitReview(ctx)
}

// verify returns nil if an object is intact, does not exist, or has only damage that storage reports.
func (c scrubber) verify(ctx context.Context, object id.Object) error {
	for retries := 0; ctx.Err() == nil; retries++ {
		err := c.read(ctx, object)
		if errs.Is(err, errs.Corrupt) { // an export succeeds once storage reports the damage
			err = c.read(ctx, object)
		}
		if err == nil || errs.Is(err, errs.NotFound) {
			return nil
		}
		if retries == scrubRetries {
			return err
		}
		timeutil.Sleep(ctx, tick)
	}
	return ctx.Err()
}

func (c scrubber) read(ctx context.Context, object id.Object) error {
	r, err := c.Store.Export(ctx, object)
	if err != nil {
		return err
	}
	defer r.Close() //nolint:errcheck // read-only
	_, err = io.Copy(c, r)
	return err
}

// Write counts and discards the bytes of an export.
func (c scrubber) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.syncProgress.Bytes += int64(len(b))
	return len(b), nil
}

// awaitReview waits until Status includes all of storage's losses.
func (c scrubber) awaitReview(ctx context.Context) error {
	isUnreported := func(loss storage.Loss) bool {
		_, known := c.Registry.Ownership(loss.Object)
		return known && !c.Status().Of(loss.Object.Script()).DamagedLocally
	}
	for {
		if err := c.Losses.Poll(ctx); err != nil {
			return err
		}
		if _, local := c.Losses.Polled(); !slices.ContainsFunc(local, isUnreported) {
			return nil
		}
		if !timeutil.Sleep(ctx, tick) {
			return ctx.Err()
		}
	}
}
