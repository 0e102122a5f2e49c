package pluginhost

import (
	"context"

	"github.com/dbbasic/station/sdk/kernelside"
	"github.com/dbbasic/station/sdk/plugin"
)

// Storage is the station's storage across restarts of its plugin.
type Storage struct{ kernelside.StorageCalls }

// Use gives what a supervisor does with a storage plugin on behalf of s. A data folder
// that belongs to another storage is refused.
func (s *Storage) Use(c plugin.Config) Use {
	return Use{
		Up: func(ctx context.Context, p *Plugin) error {
			marked, err := checkOwner(c.DataDir, p.Info.Name)
			if err != nil {
				return err
			}
			if err := p.Configure(ctx, c); err != nil {
				return err
			}
			if !marked {
				if err := writeOwner(c.DataDir, p.Info.Name); err != nil {
					return err
				}
			}
			s.SetProcess(p.storage)
			return nil
		},
		Serve: func(ctx context.Context, p *Plugin) error { return p.storage.Last(ctx) },
		Down:  func(error) { s.SetProcess(nil) },
	}
}
