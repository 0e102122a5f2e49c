package observe

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/observe/logs"
	"github.com/dbbasic/station/framework/observe/recorder"
	"github.com/dbbasic/station/sdk/id"
)

// On shared storage, a station sees only its own commits, and only the calls of its own instances. These views therefore ask all stations.

// changesPoll is how often sharedChanges asks the stations while it waits.
const changesPoll = 200 * time.Millisecond

// sharedChanges is Changes for shared storage. Its cursor is a list with one cursor for each station.
func (v *Views) sharedChanges(ctx context.Context, q ChangesQuery) (Changes, error) {
	at := map[id.Station]cursor{}
	for text := range strings.SplitSeq(q.Cursor, ",") {
		if c, err := parseCursor(text); err == nil {
			at[c.station] = c
		} else if q.Cursor != "" {
			return Changes{}, err
		}
	}
	for until := time.Now().Add(q.Wait); ; {
		c := v.pollStations(ctx, q, at)
		if c.Missed || !c.isEmpty() || !time.Now().Before(until) {
			return c, nil
		}
		if !timeutil.Sleep(ctx, changesPoll) {
			return c, errChangesTimeout(ctx)
		}
	}
}

// pollStations merges the changes of the stations that respond, and advances their cursors. A station that comes or goes causes a reset.
func (v *Views) pollStations(ctx context.Context, q ChangesQuery, at map[id.Station]cursor) (all Changes) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	stations := v.Cluster.Stations()
	parts := rpc.Gather(stations, func(station id.Station) (Changes, bool) {
		own := q
		own.Cursor, own.Wait = at[station].String(), 0
		c, err := v.changesAt(ctx, station, own)
		return c, err == nil
	})
	all.Since, all.Objects = time.Now(), parts[v.Station].Objects // every station follows the sources
	for station, c := range at {
		if since := time.Unix(c.time, 0).Add(-LogOverlap); since.Before(all.Since) {
			all.Since = since
		}
		if !slices.Contains(stations, station) {
			all.Missed = true
			delete(at, station)
		}
	}
	var next []string
	for _, station := range stations {
		part := parts[station]
		all.Missed = all.Missed || part.Missed
		all.State, all.Files = append(all.State, part.State...), append(all.Files, part.Files...)
		all.Jobs, all.Entries = append(all.Jobs, part.Jobs...), append(all.Entries, part.Entries...)
		if c, err := parseCursor(part.Next); err == nil { // otherwise, the station did not respond
			at[station] = c
		}
		if c, known := at[station]; known {
			next = append(next, c.String())
		}
	}
	all.Next = strings.Join(next, ",")
	if all.Missed {
		return Changes{Missed: true, Since: all.Since, Next: all.Next}
	}
	slices.SortStableFunc(all.Entries, func(a, b logs.Entry) int { return a.Time.Compare(b.Time) })
	return all
}

// callsRequest holds the arguments of Calls.
type callsRequest struct {
	Object    id.Object
	RequestID string
}

// sharedCalls returns the recent calls to an object and its instances on all stations, newest first and not redacted.
func (v *Views) sharedCalls(ctx context.Context, q callsRequest) (all []recorder.EndedCall) {
	for _, some := range v.gatherCalls(ctx, v.Cluster.Stations(), q) {
		all = append(all, some...)
	}
	slices.SortStableFunc(all, func(a, b recorder.EndedCall) int { return b.Began.Compare(a.Began) })
	return all
}

// localCalls omits the calls of the instances that have moved, which can no longer be replayed here.
func (v *Views) localCalls(_ context.Context, q callsRequest) []recorder.EndedCall {
	calls, _ := v.Monitor.RecentCalls(q.Object, q.RequestID) // an object that is not in service has none
	return slices.DeleteFunc(calls, func(c recorder.EndedCall) bool { return v.Cluster.Elsewhere(callee(q.Object, &c)) != "" })
}

func callee(script id.Object, c *recorder.EndedCall) id.Object {
	if c.Instance == "" {
		return script
	}
	return script.Script() + ":" + id.Object(c.Instance)
}

// ReplayTarget returns the object whose home can replay a call. On shared storage, that can be one of the given script's instances. Like
// the recorder, it prefers the oldest call that has not been replayed. requestID may be empty.
func (v *Views) ReplayTarget(ctx context.Context, object id.Object, requestID string) id.Object {
	if !v.Shared || requestID == "" || object.IsInstance() {
		return object
	}
	target := object
	for _, c := range v.sharedCalls(ctx, callsRequest{object, requestID}) {
		if target == object || c.Sent != nil && c.ReplayedAs == "" {
			target = callee(object, &c)
		}
	}
	return target
}
