package server

import (
	"github.com/dbbasic/station/framework/api/filecache"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model/lineage"
)

// cacheObserver removes the cached copies of deleted and replaced files, and passes all events on. It sees replicated commits too, so a
// former home keeps no copy either.
type cacheObserver struct {
	kernel.Observer
	cache *filecache.Cache
}

// Committed implements kernel.Observer. It ignores the outcome of each commit, because a missing copy is harmless.
func (o cacheObserver) Committed(e kernel.BatchEvent) {
	for i := range e.Commits {
		c := &e.Commits[i]
		if c.Position == lineage.NoData { // as after a deletion
			o.cache.ForgetObject(c.Object)
		}
		for j := range c.Files {
			o.cache.Forget(c.Object, c.Files[j].Name)
		}
	}
	o.Observer.Committed(e)
}

// ObjectChanged implements kernel.Observer.
func (o cacheObserver) ObjectChanged(e kernel.ObjectEvent) {
	if e.Kind == kernel.ObjectReset || e.Kind == kernel.ObjectYielded {
		o.cache.ForgetObject(e.Object)
	}
	o.Observer.ObjectChanged(e)
}
