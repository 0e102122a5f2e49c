package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// homeDown is the error of what a station surely did not get, since it does not answer.
func homeDown(format string, args ...any) *errs.Error {
	return errs.New(errs.Unavailable, "home_down", format, args...)
}

// Pass passes a request on to another station, once, and gives its answer to w. Where it gives an
// error, nothing was written to w: errs.Unavailable, home_down, for a request that has surely not
// begun, and errs.Unknown, outcome_unknown, for one that may have run.
func (n *Node) Pass(w http.ResponseWriter, r *http.Request, to id.Station) error {
	o, err := n.find(to)
	if err != nil {
		return err
	}
	p := o.passing.Load()
	if p == nil {
		return homeDown("The station %q, which runs this object, does not answer; nothing was changed.", to)
	}
	if err := p.pass(w, r); err != nil {
		return o.failed(err)
	}
	return nil
}

// find gives another station. Errors: errs.NotFound if there is none of that name; errs.Unavailable
// if it was removed and still has objects.
func (n *Node) find(name id.Station) (*other, error) {
	switch o := n.other(name); {
	case o != nil:
		return o, nil
	case n.Registry.Homes()[name] > 0:
		return nil, homeDown("The station %q, which runs this object, was removed from the cluster.", name)
	}
	return nil, errs.New(errs.NotFound, "no_such_station", "There is no other station %q in the cluster.", name)
}

// failed names the station in an error of its Peer.
func (o *other) failed(err error) error {
	if errs.Is(err, errs.Unavailable) {
		e := homeDown("The station %q does not answer; nothing was changed.", o.id)
		e.Op, e.Err = "cluster", err
		return e
	}
	return unknown(o.id, err)
}

func unknown(station id.Station, err error) error {
	return errs.Wrap(errs.Unknown, "cluster", err, "The station %q went away during the call, which may or may not have run.", station)
}

// forwarded is a call that a script makes of an object of another station.
type forwarded struct {
	Call model.Call    `json:"call"`
	Left time.Duration `json:"left"` // never a time of day, since clocks differ
}

// Forward makes a call of an object that another station runs, once. Errors: those of the call;
// errs.NotFound for a station that is not in the cluster; errs.Unavailable if the call has surely
// not begun; errs.Unknown if it may have run.
func (n *Node) Forward(ctx context.Context, to id.Station, c model.Call) (model.Result, error) {
	o, err := n.find(to)
	if err != nil {
		return model.Result{}, err
	}
	f := forwarded{Call: c}
	if due, ok := ctx.Deadline(); ok {
		f.Left = time.Until(due)
	}
	if !c.Deadline.IsZero() && (f.Left == 0 || time.Until(c.Deadline) < f.Left) {
		f.Left = time.Until(c.Deadline)
	}
	f.Call.Deadline = time.Time{}
	var res model.Result
	err = o.ask(ctx, "/call", f, &res)
	return res, err
}

// between asks for the versions of an object with numbers between two.
type between struct {
	Object id.Object `json:"object"`
	After  uint64    `json:"after"`
	Before uint64    `json:"before"`
}

// Versions asks other stations for source versions of an object that this one has missed, and
// gives those that they have, the oldest first. Errors: errs.Unavailable if nobody answers.
func (n *Node) Versions(ctx context.Context, object id.Object, after, before uint64) ([]storage.Version, error) {
	found := map[uint64]storage.Version{}
	err := error(homeDown("No other station answers."))
	for _, o := range *n.others.Load() {
		var versions []storage.Version
		if failed := o.ask(ctx, "/versions", between{object, after, before}, &versions); failed != nil {
			continue // the others may have them
		}
		err = nil
		for _, v := range versions {
			found[v.Number] = v
		}
		if uint64(len(found)) == before-after-1 {
			break
		}
	}
	return slices.SortedFunc(maps.Values(found), func(a, b storage.Version) int { return cmp.Compare(a.Number, b.Number) }), err
}

// liveTime is how long a change waits for stations that have not heard of it.
const liveTime = time.Second

// followed asks whether a station runs a version of an object.
type followed struct {
	Object  id.Object `json:"object"`
	Version uint64    `json:"version"`
}

// AwaitOthers waits until the other stations run a version of an object, so that its client may go on at any of them;
// the version is 0 if the object is deleted. It waits for a moment at most: a station that hangs follows later.
func (n *Node) AwaitOthers(ctx context.Context, object id.Object, version uint64) {
	ctx, cancel := context.WithTimeout(ctx, liveTime)
	defer cancel()
	var all sync.WaitGroup
	for _, o := range *n.others.Load() {
		all.Go(func() { _ = o.ask(ctx, "/follow", followed{object, version}, &struct{}{}) }) // it follows without being asked
	}
	all.Wait()
}

// questions are all that a station answers once it runs its objects.
func (a *Answers) questions() map[string]Question {
	all := map[string]Question{
		"/call": Typed(func(ctx context.Context, _ id.Station, f forwarded) (model.Result, error) {
			if f.Left != 0 {
				f.Call.Deadline = time.Now().Add(f.Left)
			}
			return a.Invoke(ctx, f.Call)
		}),
		"/versions": Typed(func(ctx context.Context, _ id.Station, b between) ([]storage.Version, error) {
			return a.Versions(ctx, b.Object, b.After, b.Before)
		}),
		"/follow": Typed(func(ctx context.Context, _ id.Station, f followed) (struct{}, error) {
			ctx, cancel := context.WithTimeout(ctx, liveTime)
			defer cancel()
			a.Follow(ctx, f.Object, f.Version)
			return struct{}{}, nil
		}),
	}
	maps.Copy(all, a.Questions)
	return all
}

// answers gives the handler of what a station asks this one itself. What concerns the registry has
// the generation in its path, see other.askRegistry.
func (n *Node) answers(from id.Station) http.Handler {
	own := map[string]Question{
		"/hello": Typed(n.greeted), "/twin": Typed(n.isTwin), "/join": Typed(n.joinAgain),
		n.me.path("/yield"): Typed(n.yield),
		n.me.path("/change"): Typed(func(ctx context.Context, _ id.Station, c cluster.Change) (cluster.Changed, error) {
			return n.change(ctx, c)
		}),
		n.me.path("/news"): Typed(func(ctx context.Context, _ id.Station, after uint64) (cluster.News, error) {
			ctx, cancel := context.WithTimeout(ctx, lagTime) // this plugin may not have it yet either
			defer cancel()
			return n.opts.Plugin.Watch(ctx, after)
		}),
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer, s := own[r.URL.Path], n.station.Load()
		if answer == nil && s != nil {
			answer = s.Questions[r.URL.Path]
		}
		if answer == nil {
			err := errs.New(errs.Unavailable, "no_answer", "The station %q does not answer %s: it is older, or follows another generation of the cluster.", n.me.Station, r.URL.Path)
			if s == nil {
				err = homeDown("The station %q is starting; nothing was changed.", n.me.Station)
			}
			send(w, nil, err)
			return
		}
		question, err := io.ReadAll(r.Body)
		if err != nil {
			panic(http.ErrAbortHandler) // the other station is gone
		}
		a, err := answer(r.Context(), from, question)
		send(w, a, err)
	})
}

// path is that of a question about the registry of a generation.
func (i *Identity) path(what string) string { return fmt.Sprintf("/%d%s", i.Generation, what) }

// askRegistry asks a station that must be of this one's generation: revisions of another one mean something else.
func (o *other) askRegistry(ctx context.Context, what string, question, answer any) error {
	return o.ask(ctx, o.node.me.path(what), question, answer)
}

// Typed gives a Question that travels as JSON.
func Typed[Q, A any](do func(context.Context, id.Station, Q) (A, error)) Question {
	return func(ctx context.Context, from id.Station, question []byte) (any, error) {
		var q Q
		if err := json.Unmarshal(question, &q); err != nil {
			return nil, errs.Wrap(errs.Invalid, "cluster", err, "The station does not understand what %q asks; do they run the same version?", from)
		}
		return do(ctx, from, q)
	}
}

// send answers other.ask.
func send(w http.ResponseWriter, a any, err error) {
	if err != nil {
		w.WriteHeader(http.StatusInternalServerError)
		a = plain(err)
	}
	b, err := encode(a)
	if err == nil {
		_, err = w.Write(b)
	}
	if err != nil {
		panic(http.ErrAbortHandler) // the other station is gone, or must not take this for an answer
	}
}

// plain gives an error as it travels: without its cause, which is text only.
func plain(err error) *errs.Error {
	e := *errs.From(err)
	if e.Err != nil {
		e.Op, e.Err = e.Error(), nil
	}
	return &e
}

// greeted answers the hello of another station.
func (n *Node) greeted(ctx context.Context, from id.Station, h hello) (hello, error) {
	o := n.other(from)
	if o == nil {
		return hello{}, errors.New("the station was removed")
	}
	if err := n.single(ctx, o, &h); err != nil {
		return hello{}, err
	}
	n.compare(ctx, o, &h)
	n.remember(o, &h)
	n.heard(o, &h)
	if !o.look().active() || h.Answers && o.passing.Load() == nil {
		o.greetNow()
	}
	return n.hello(ctx, o), nil
}
