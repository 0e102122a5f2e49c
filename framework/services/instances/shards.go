package instances

import (
	"bytes"
	"cmp"
	"context"
	"encoding/gob"
	"io"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/query"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// On shared storage, each instance has its own home. The script's home still holds the index and the quota, and runs the visits.

// Arrive resumes the upgrades of the matching scripts, whose home this station has become.
func (m *Manager) Arrive(matches func(id.Object) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, s := range m.scripts {
		if matches(name) {
			m.replace(name, s.source, false)
		}
	}
}

// Vacate forgets how many instances the matching scripts have, because another station admits them from now on.
func (m *Manager) Vacate(matches func(id.Object) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, q := range m.quotas {
		if matches(name) {
			q.forget()
		}
	}
}

// reservation asks a script's home to admit an instance that is created with the given policy.
type reservation struct {
	Name   id.Object
	Max    int64
	Target target

	Sender  id.Object // set if a message from an instance of the same script creates the instance
	Message string    // its key in the sender's outbox
}

// reserveAtHome is like reserve, but uses the quota at the script's home. The reservation is a request that stays open until done.
func (m *Manager) reserveAtHome(ctx context.Context, r reservation) (done func(), err error) {
	script := r.Name.Script()
	if !m.Shared {
		q := m.quotaOf(script)
		return func() { q.creations.Release(1) }, m.reserve(ctx, q, r)
	}
	open, done := context.WithCancel(context.WithoutCancel(ctx))
	outcome := make(chan error, 2)
	go func() {
		outcome <- m.at.reserve(open, script, r, nil, func(none) { outcome <- nil })
	}()
	select {
	case err = <-outcome:
	case <-ctx.Done():
		err = slowStorage(ctx.Err())
	}
	if err != nil {
		done()
	}
	return done, harmless(err, script)
}

// holdReservation keeps a unit of the quota until the request ends. The time limit frees the unit of a station that has frozen.
func (m *Manager) holdReservation(ctx context.Context, script id.Object, r reservation, _ io.Reader, admit func(none)) error {
	q := m.quotaOf(script)
	if err := m.reserve(ctx, q, r); err != nil {
		return err
	}
	defer q.creations.Release(1)
	if !m.hasTarget(script, r.Target) { // the other station has not switched yet, so the running upgrade could miss this instance
		m.Recheck(script)
	}
	admit(none{})
	timeutil.Sleep(ctx, m.Kernel.Limits.MaxTime)
	return nil
}

func (m *Manager) hasTarget(script id.Object, t target) bool {
	p, _ := m.Policy(script) // a script that does not load has no target
	return p != nil && targetOf(p).equal(t)
}

// upgradeRequest asks an instance's home to apply a target.
type upgradeRequest struct {
	Target  target
	Version uint64 // a version that fixes a migration has the same target as the broken one
	Reindex bool
}

// outageWait is how long each page of an upgrade waits for stations that are down or behind. It normally covers a takeover.
const outageWait = 30 * time.Second

// upgradeAtHome upgrades an instance. It retries until the deadline if the instance is busy or its home is unavailable, which is not a
// failure of the migration. It also waits for a restore, which replaces the script before the instances.
func (m *Manager) upgradeAtHome(ctx context.Context, name id.Object, r upgradeRequest, deadline time.Time) error {
	for {
		err := m.at.upgrade(ctx, name, r)
		outage := errs.Is(err, errs.Unknown) || errs.Is(err, errs.Unavailable) && errs.From(err).Code != model.OutOfService
		temporary := outage && m.Shared || kernel.IsQueueTimeout(err)
		waits := outage && errs.From(err).Code == model.Restoring || temporary && time.Now().Before(deadline)
		if !waits || !timeutil.Sleep(ctx, time.Second) {
			return err
		}
	}
}

// canApply reports whether this station runs the requested version of a script, or a later one with the same target.
func (m *Manager) canApply(script id.Object, r upgradeRequest) bool {
	m.mu.Lock()
	s := m.scripts[script]
	m.mu.Unlock()
	return s != nil && s.source.Version >= r.Version && m.hasTarget(script, r.Target)
}

// upgradeHere calls upgradeInstance once this station runs the version that the script's home is applying.
func (m *Manager) upgradeHere(ctx context.Context, name id.Object, r upgradeRequest) error {
	for began := time.Now(); m.Shared && !m.canApply(name.Script(), r); {
		if time.Since(began) > time.Second || !timeutil.Sleep(ctx, 10*time.Millisecond) {
			return errs.New(errs.Unavailable, "", "Station %q runs another version of the script.", m.Kernel.Station)
		}
	}
	return m.upgradeInstance(ctx, name, r.Target, r.Reindex)
}

// loaded returns a tenant's instances of one script that have a mailbox on any station.
func (m *Manager) loaded(ctx context.Context, t mount) ([]id.Object, error) {
	if !m.Shared {
		return m.loadedHere(ctx, "", t)
	}
	var all []id.Object
	for _, station := range m.Stations() {
		some, err := m.at.loaded(ctx, station, t)
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	return all, nil
}

func (m *Manager) loadedHere(_ context.Context, _ id.Station, t mount) ([]id.Object, error) {
	foreign := func(name id.Object) bool { return !instance.Selector(t.Tenant).Has(name) }
	return slices.DeleteFunc(m.Kernel.LoadedInstances(t.Script), foreign), nil
}

// QueryIndex implements kernel.Options.QueryIndex. It uses gob, because JSON has no infinite sums and would alter invalid UTF-8.
func (m *Manager) QueryIndex(ctx context.Context, script id.Object, q query.Request) (result query.Result, err error) {
	var request bytes.Buffer
	if err := gob.NewEncoder(&request).Encode(q); err != nil {
		return result, err
	}
	response, err := m.at.query(ctx, script, request.Bytes())
	if err == nil {
		err = gob.NewDecoder(bytes.NewReader(response)).Decode(&result)
	}
	return result, harmless(err, script)
}

func (m *Manager) queryHere(ctx context.Context, script id.Object, request []byte) ([]byte, error) {
	var q query.Request
	if err := gob.NewDecoder(bytes.NewReader(request)).Decode(&q); err != nil {
		return nil, err
	}
	var rows query.Rows
	err := m.Kernel.View(ctx, script, func(_ context.Context, tx kernel.Tx) (err error) {
		rows, _, err = tx.Snapshot(q.Prefix)
		return err
	})
	if err != nil {
		return nil, err
	}
	var result query.Result
	err = m.Kernel.Occupy(ctx, func(yield func()) {
		result = rows.Run(q, func(int) error {
			yield()
			return ctx.Err()
		})
	})
	var response bytes.Buffer
	err = cmp.Or(err, gob.NewEncoder(&response).Encode(result))
	return response.Bytes(), err
}
