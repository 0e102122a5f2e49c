package query

import (
	"context"
	"errors"
)

// Index is the index of a script's instances.
type Index struct {
	Rows Rows
	// Remote, if not nil, replaces Rows. It runs a request on the station that has the rows.
	Remote func(context.Context, Request) (Result, error)
}

// Request is a query in a form that can be sent to another station.
type Request struct {
	Prefix        string
	Where, Search string // see NewFilter
	Within        []string
	Page          Page   // selects Rows.Find if it has a limit
	By            string // selects Rows.Group; otherwise, the request is for Rows.Count
	Sum           string
}

// Result is the outcome of a Request.
type Result struct {
	Page   []Row
	Next   string
	Groups []Group
	Total  Total

	Problem   string // the error that the query returned
	BadCursor bool   // that error was ErrCursor
	Steps     int    // see Budget
}

// Run runs a request on the rows that have its prefix.
func (r Rows) Run(q Request, budget Budget) (result Result) {
	counted := func(steps int) error {
		result.Steps += steps
		return budget(steps)
	}
	f, err := NewFilter(q.Where, q.Search, q.Within)
	switch {
	case err != nil:
	case q.Page.Limit > 0:
		result.Page, result.Next, err = r.Find(f, q.Page, counted)
	case q.By != "":
		result.Groups, err = r.Group(f, q.By, q.Sum, counted)
	default:
		result.Total, err = r.Count(f, q.Sum, counted)
	}
	if err != nil {
		result.Problem, result.BadCursor = err.Error(), errors.Is(err, ErrCursor)
	}
	return result
}
