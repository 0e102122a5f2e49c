package schedule

import (
	"net/http"
	"testing"

	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// onePeer is a cluster with one other station.
type onePeer struct{ standalone }

func (onePeer) ActivePeers() []id.Station { return []id.Station{"peer"} }

// TestLocateWithSilentPeer checks that a missing response does not count as the absence of backups.
func TestLocateWithSilentPeer(t *testing.T) {
	silent := rpc.New("here", func(http.ResponseWriter, *http.Request, id.Station) error {
		return errs.New(errs.Unknown, "", "The request timed out.")
	})
	s := New(Options{Station: "here", Cluster: onePeer{}, RPC: silent})
	if found, err := s.Locate(t.Context(), []instance.Selector{"shop"}); !errs.Is(err, errs.Unavailable) {
		t.Errorf("got %v and the error %v, want errs.Unavailable", found, err)
	}
}
