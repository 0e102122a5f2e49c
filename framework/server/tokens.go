package server

import (
	"context"
	"fmt"

	"github.com/dbbasic/station/framework/reserved"
	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/framework/token"
	"github.com/dbbasic/station/sdk/errs"
)

// openTokens sets s.Tokens. A standalone station keeps its tokens in storage, and a cluster keeps them in the registry. A new cluster
// inherits the tokens of the station that founds it. The tokens of a station that joins later are not inherited, because their holders
// would gain access to the cluster's objects.
func (s *Server) openTokens(ctx context.Context) error {
	local := reserved.NewTable(s.store, s.Kernel.Clock, s.config.Station, "tokens")
	var err error
	if s.member == nil {
		s.Tokens = token.NewManager(local)
		err = sources.Retry(ctx, func() error { return local.Load(ctx) })
	} else {
		shared := s.member.Node.Registry.Tokens()
		s.Tokens = token.NewManager(shared)
		if s.config.founder {
			err = sources.Retry(ctx, func() error { return reserved.Move(ctx, local, shared) })
		}
	}
	if errs.Is(err, errs.Corrupt) { // the sites must keep running
		s.log.Error("the stored tokens are damaged and will be rejected; restore the data folder from a backup", "error", err)
		return nil
	}
	if err != nil {
		return fmt.Errorf("loading the tokens: %w", err)
	}
	return nil
}
