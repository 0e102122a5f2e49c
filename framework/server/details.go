package server

import (
	"context"
	"runtime"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/sdk/id"
)

// detailsTime is for how long Details loads scripts that nobody has asked before what they declare.
const detailsTime = time.Second

// Details gives what a list shows of objects beside their sources, in the order of the list.
func (h *Host) Details(ctx context.Context, list []model.Source) ([]sources.Details, error) {
	all, ids := make([]sources.Details, len(list)), make([]id.Object, len(list))
	loading, cancel := context.WithTimeout(ctx, detailsTime)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(runtime.GOMAXPROCS(0))
	for i := range list {
		ids[i] = list[i].Object
		g.Go(func() (err error) {
			s, gone := h.objects.Find(ids[i])
			if gone != nil || s.OutOfService() != nil {
				return nil //nolint:nilerr // there is nothing to say of it
			}
			if d, late := h.objects.Declared(loading, s.Script); late == nil {
				all[i].Description = d.Description
			}
			all[i].Changed, err = h.objects.Saved(ctx, s)
			return err
		})
	}
	queues := h.Queues(ctx, ids)
	for i, object := range ids {
		if all[i].Home = h.station; h.node != nil {
			all[i].Home = h.node.Home(object)
		}
		all[i].Queued, all[i].Answers = queues[object]
	}
	return all, g.Wait()
}
