package backup

import (
	"context"
	"fmt"
	"slices"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/services/losses"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Condition describes an object's most pressing trouble for its operator.
type Condition struct {
	Name   string // "normal", "frozen", "state_lost" or "restore_unfinished"
	Remedy string // one or more sentences; empty if the condition is normal
}

// Condition returns the condition of an object that runs on this station. It adds what the kernel cannot know to
// known, which is from model.Status: the loss of a cold object, and an unfinished restore. It changes nothing.
func (m *Manager) Condition(ctx context.Context, object id.Object, known model.Condition) Condition {
	if known.Has(model.Frozen) {
		const remedy = "The object is being saved, restored or renamed. It refuses writes until that has finished."
		return Condition{"frozen", remedy}
	}
	blocks := func(l storage.Loss) bool { return l.Object == object && losses.BlocksWrites(l) }
	if known.Has(model.LostState) || slices.ContainsFunc(m.currentLosses(ctx), blocks) {
		const format = `Run "station health" to find a backup to restore, or "station accept-loss %s" to continue ` +
			"without the data."
		return Condition{model.StateLost, m.copyAdvice(object) + fmt.Sprintf(format, object) + refusesWrites}
	}
	for _, t := range m.tasks() {
		if !t.affects(instance.Selector(object), []Item{{ID: object}}) {
			continue
		}
		if m.Sources.Kernel.AnyFrozen() {
			return Condition{"restore_unfinished", "A restore is still running. Wait until it has finished."}
		}
		return Condition{"restore_unfinished", t.problem() + " " + t.advice()}
	}
	return Condition{Name: "normal"}
}
