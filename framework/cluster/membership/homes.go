package membership

import (
	"context"
	"io"
	"net/http"

	"github.com/dbbasic/station/framework/cluster"
	"github.com/dbbasic/station/sdk/id"
)

// Homes implements athome.Homes for a Member or a Shared.
type Homes struct {
	Cluster
	Node    *cluster.Node
	Streams map[string]http.Handler // filled by Handle; see cluster.Service
}

// Route is like Cluster.Route, but also waits until this station has caught up with the object's previous homes.
func (h *Homes) Route(ctx context.Context, object id.Object) (elsewhere id.Station, done func(), err error) {
	elsewhere, done, err = h.Cluster.Route(ctx, object)
	if err != nil || elsewhere != "" {
		return elsewhere, done, err
	}
	if err := h.AwaitHome(ctx, object); err != nil {
		done()
		return "", nil, err
	}
	return h.Elsewhere(object), done, nil
}

// Handle implements athome.Homes.
func (h *Homes) Handle(path string, handler http.Handler) { h.Streams[path] = handler }

// Post implements athome.Homes.
func (h *Homes) Post(ctx context.Context, to id.Station, path string, body io.Reader) (io.ReadCloser, error) {
	return h.Node.Post(ctx, to, path, body)
}
