package scripttest

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/query"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// transaction runs a test function in a series of real transactions. Each is an ordinary call whose script only hands over its
// model.Object and waits. That call holds the object's mailbox, so it has to end before a request or a job can run.
type transaction struct {
	call   model.Call       // the test function's call
	policy *instance.Policy // nil unless the script under test has instances
	own    object

	running  []id.Object   // the objects of the other calls whose scripts are running, outermost first
	scripted time.Duration // how long those calls have run in total

	beginning bool              // the next call is the test function's
	opened    chan model.Object // receives that call's transaction
	finish    chan struct{}     // ends the call
	ended     chan error        // receives the call's result; nil while the test function has no call
}

// begin starts a transaction for the test function.
func (s *station) begin() error {
	c, ended := s.call, make(chan error, 1)
	if s.policy != nil && s.policy.Create != "" {
		exists, err := s.kernel.Exists(context.Background(), c.Object)
		if err != nil {
			return err
		}
		c.Create = !exists // the kernel refuses any other call to a missing instance
	}
	s.beginning = true
	defer func() { s.beginning = false }()
	go func() {
		_, err := s.kernel.Invoke(context.Background(), c)
		ended <- err
	}()
	select {
	case err := <-ended:
		return err
	case s.own.Object = <-s.opened:
		s.ended = ended
	}
	if c.Create { // the instance must stay missing
		return s.own.Delete(keyspace.Instance)
	}
	return nil
}

// commit ends the test function's transaction, if it has one.
func (s *station) commit() error {
	if s.ended == nil {
		return nil
	}
	s.finish <- struct{}{}
	err := <-s.ended
	s.ended, s.own.Object = nil, nil
	return err
}

// inside runs f with a transaction on the object under test. If a call to that object is running, f shares its transaction.
func (s *station) inside(f func() error) error {
	if s.own.Object != nil {
		return f()
	}
	err := s.begin()
	if err == nil {
		err = f()
	}
	return cmp.Or(err, s.commit())
}

// outside commits the test function's transaction, runs f and begins the next transaction. The calls that f makes end with ctx.
func (s *station) outside(ctx context.Context, f func() error) error {
	if len(s.running) > 0 {
		return errs.New(errs.Script, "", "a job cannot send the test's requests or move its clock; do that in the test function")
	}
	defer func(outer context.Context) { s.ctx = outer }(s.ctx)
	s.ctx = ctx
	wasOpen := s.ended != nil
	if err := cmp.Or(s.commit(), s.runCleanups()); err != nil {
		s.fail(err)
		return err
	}
	result, err := f(), s.runCleanups()
	if err == nil && wasOpen {
		err = s.begin()
	}
	if err != nil {
		s.fail(err)
	}
	return cmp.Or(err, result)
}

// Commit implements model.TestStation.
func (s *station) Commit(ctx context.Context) error {
	if len(s.running) > 0 {
		return nil
	}
	return s.outside(ctx, func() error { return nil })
}

// object is the test function's model.Object. It commits wherever the test would otherwise see an outdated index or a deleted instance.
type object struct {
	model.Object // the current transaction on the object under test, or nil
	station      *station
}

// Invoke implements model.Object.
func (o *object) Invoke(c model.Call) (model.Result, error) {
	s := o.station
	if s.policy != nil && s.policy.Index != "" {
		if err := s.Commit(s.ctx); err != nil {
			return model.Result{}, err
		}
	}
	// A mock function would wait in vain for the objects whose request it is answering.
	c.Chain = slices.DeleteFunc(slices.Clone(s.running), func(name id.Object) bool { return name == s.call.Object })
	result, err := o.Object.Invoke(c)
	if len(s.cleanup) > 0 {
		err = cmp.Or(s.Commit(s.ctx), err)
	}
	return result, err
}

// IndexRows implements model.Object.
func (o *object) IndexRows(ctx context.Context, script id.Object, prefix string) (query.Index, error) {
	if err := o.station.Commit(ctx); err != nil {
		return query.Index{}, err
	}
	return o.Object.IndexRows(ctx, script, prefix)
}

// DeleteInstance implements model.Object.
func (o *object) DeleteInstance(ctx context.Context, name id.Object) (bool, error) {
	found, err := o.Object.DeleteInstance(ctx, name)
	if err != nil {
		return false, err
	}
	return found, o.station.Commit(ctx)
}
