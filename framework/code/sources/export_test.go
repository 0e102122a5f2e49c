package sources

import (
	"context"
	"sync"
	"time"

	"github.com/dbbasic/station/sdk/id"
)

func init() { startRetryTime = 100 * time.Millisecond }

// Most tests are in package sources_test, because their fixture imports this package.
var ErrBehind = errBehind

func (o *Manager) NewScript(path string, text []byte) *Script { return o.script(path, text) }

func (o *Manager) LockOf(object id.Object) *sync.Mutex { return o.locks.of(object) }

// PublishUnchecked is like Publish, but accepts invalid UTF-8.
func (o *Manager) PublishUnchecked(ctx context.Context, p Publication) (Published, error) {
	return o.save(ctx, p, o.buildEdit)
}

func (r *Runner) Slots() chan struct{} { return r.testRuns }
