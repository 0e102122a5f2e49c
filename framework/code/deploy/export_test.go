package deploy

import (
	"context"
	"time"
)

func init() { finishTime = 200 * time.Millisecond }

// Apply is the part of Deploy that follows the checks.
func (m *Manager) Apply(ctx context.Context, p *Plan) (*Deployment, error) { return m.apply(ctx, p) }
