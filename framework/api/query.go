package api

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/internal/fairqueue"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/framework/model/query"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

const (
	maxQueries      = 4                // queries that run at the same time; others wait
	queriesPerToken = 2                // the same for one token, or for the local operator
	queryTimeout    = 30 * time.Second // includes that wait
	defaultPageRows = 100              // rows on a page if the request has no limit
	maxPageBytes    = 4 << 20          // total size of a page's keys and values, unless the page has only one row
)

// stateQuery is a query on a snapshot of an object's state.
type stateQuery struct {
	rows   query.Rows
	state  *memtable.State // for the rows' expiration times
	filter query.Filter
	budget query.Budget // ends the query when its context ends
}

// hasIntactMemory reports whether an object still has the state that storage has lost.
func (x stateHandler) hasIntactMemory(object id.Object) bool {
	status, err := x.Kernel.Status(object)
	return err == nil && status.MemoryIsIntact
}

// runQuery takes a snapshot of the keys that the request selects and passes it to fn. The object keeps serving calls while fn runs. If fn
// returns an error from package query, runQuery converts it.
func (x stateHandler) runQuery(ctx context.Context, object id.Object, p args, fn func(stateQuery) error) (err error) {
	if len(x.req.r.URL.Query()["where"]) > 1 { // using only the last one would silently select too many rows
		return errs.New(errs.Invalid, "bad_parameter", `The parameter "where" cannot be repeated. Send a list of conditions instead.`)
	}
	within := []string{query.AllFields}
	if fields, ok := p["within"]; ok {
		within = strings.Split(fields, ",")
	}
	var q stateQuery
	q.filter, err = query.NewFilter(p["where"], p["search"], within)
	if err != nil {
		return queryError(err)
	}
	// Take the snapshot before acquiring a query slot. Otherwise, a query that is waiting for a busy or loading object would occupy a slot
	// and hold up queries on other objects.
	var condition model.Condition
	err = x.Kernel.View(ctx, object, func(_ context.Context, tx kernel.Tx) (err error) {
		condition = tx.Condition()
		q.rows, q.state, err = tx.Snapshot(p["prefix"])
		return err
	})
	if err != nil {
		return err
	}
	if condition.Has(model.LostState) && p["cursor"] == "" && !x.hasIntactMemory(object) {
		x.req.w.Header().Set(apitypes.StateLostHeader, string(object))
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	q.budget = func(int) error { return ctx.Err() }
	caller, _ := x.req.actor()
	release, ok := x.queries.Acquire(ctx, queryShares(caller)...)
	if !ok {
		return queryError(ctx.Err())
	}
	defer release()
	return queryError(fn(q))
}

// queryShares returns the limits on a caller's concurrent queries.
func queryShares(caller string) []fairqueue.Share {
	return []fairqueue.Share{{Key: caller, Limit: queriesPerToken}, {Limit: maxQueries}}
}

// queryError converts an error from package query to an API error. It returns nil if err is nil.
func queryError(err error) error {
	switch {
	case err == nil, errors.Is(err, context.Canceled):
		return err
	case errors.Is(err, context.DeadlineExceeded):
		return errs.New(errs.Timeout, "", "The query did not finish in time. Try again, or use a longer prefix.")
	case errors.Is(err, query.ErrCursor):
		return badCursor()
	}
	return errs.New(errs.Invalid, "bad_parameter", "The query is invalid: %s.", err)
}

// pageOf returns the page of rows that the parameters select. limit is the default page size.
func pageOf(p args, limit int) query.Page {
	return query.Page{
		Sort: p["sort"], Reverse: p["order"] == "desc", After: p["cursor"], Offset: p.number("offset", 0), Limit: p.number("limit", limit),
	}
}

// rows serves GET /api/objects/{id}/state/rows.
func (x stateHandler) rows(ctx context.Context, object id.Object, p args) (*apitypes.RowPage, error) {
	response := &apitypes.RowPage{ObjectID: object}
	return response, x.runQuery(ctx, object, p, func(q stateQuery) error {
		rows, next, err := q.find(pageOf(p, defaultPageRows))
		if err != nil {
			return err
		}
		response.NextCursor = next
		response.Rows = convertAll(rows, func(r *query.Row) apitypes.Row {
			return apitypes.Row{Key: r.Key, Value: r.Value, ExpiresAt: apitypes.Time(q.state.Expires(r.Key))}
		})
		total, err := q.rows.Count(q.filter, "", q.budget)
		response.Total = total.Count
		if err == nil && p.is("fields") {
			response.Fields, err = q.fields()
		}
		return err
	})
}

// find returns a page and the cursor for the next one. It truncates the page to fit in maxPageBytes.
func (q stateQuery) find(page query.Page) ([]query.Row, string, error) {
	rows, next, err := q.rows.Find(q.filter, page, q.budget)
	size := 0
	for i, r := range rows {
		size += len(r.Key) + len(r.Value)
		if i > 0 && size > maxPageBytes {
			page.Limit = i
			return q.rows.Find(q.filter, page, q.budget) // only Find can create the cursor
		}
	}
	return rows, next, err
}

// fields returns the field names to use as columns in a table of all matching rows.
func (q stateQuery) fields() ([]string, error) {
	shape, err := q.rows.Shape(q.filter, q.budget)
	names := convertAll(shape.Members, func(member *string) string { return query.FieldName(*member) })
	if shape.Other {
		names = append(names, query.WholeValue)
	}
	return names, err
}

// count serves GET /api/objects/{id}/state/count.
func (x stateHandler) count(ctx context.Context, object id.Object, p args) (*apitypes.RowCount, error) {
	response := &apitypes.RowCount{ObjectID: object}
	sum := p["sum"]
	return response, x.runQuery(ctx, object, p, func(q stateQuery) error {
		total, err := q.rows.Count(q.filter, sum, q.budget)
		response.Total = toTotal(total, sum != "")
		if err != nil || p["by"] == "" {
			return err
		}
		groups, err := q.rows.Group(q.filter, p["by"], sum, q.budget)
		response.Groups = convertAll(groups, func(g *query.Group) apitypes.RowGroup {
			return apitypes.RowGroup{Value: g.Value, Total: toTotal(g.Total, sum != "")}
		})
		return err
	})
}

func toTotal(t query.Total, withSum bool) apitypes.Total {
	total := apitypes.Total{Count: t.Count}
	switch {
	case !withSum:
	case math.IsInf(t.Sum, 0) || math.IsNaN(t.Sum):
		total.Sum = apitypes.Value("null")
	default:
		total.Sum, _ = json.Marshal(t.Sum) // encoding a finite number cannot fail
	}
	return total
}
