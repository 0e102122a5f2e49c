package pluginhost

import (
	"context"

	"github.com/dbbasic/station/sdk/kernelside"
	"github.com/dbbasic/station/sdk/plugin"
)

// Storage is the station's handle to its storage plugin. The handle stays valid across plugin restarts.
type Storage struct{ kernelside.StorageCalls }

// Use returns the supervisor callbacks that connect a storage plugin to s. The callbacks reject a data folder that belongs to a
// different storage plugin.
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
		Serve: func(ctx context.Context, p *Plugin) error { return p.storage.Wait(ctx) },
		Down:  func(error) { s.SetProcess(nil) },
	}
}
