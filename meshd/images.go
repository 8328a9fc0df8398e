package meshd

import (
	"context"
	"net/http"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/transport/bulk"
)

// clusterLink reaches managers and other nodes through the current node. The runner outlives nodes, which end when their role changes.
type clusterLink struct{ daemon *Daemon }

var errNoCluster = errdefs.ErrUnavailable.WithMessage("this node is not part of a swarm")

// Call implements pull.Cluster.
func (l clusterLink) Call(ctx context.Context, path string, in, out any) error {
	if n := l.daemon.Node(); n != nil {
		return n.Agent.Call(ctx, path, in, out)
	}
	return errNoCluster
}

// RoundTrip implements pull.Cluster.
func (l clusterLink) RoundTrip(r *http.Request) (*http.Response, error) {
	if n := l.daemon.Node(); n != nil {
		return n.Bulk.RoundTrip(r)
	}
	return nil, errNoCluster
}

// permit asks a manager whether the caller of a request may have an image.
func (l clusterLink) permit(r *http.Request, image string) error {
	return sources.Client{Call: l.Call}.Permit(r.Context(), image, bulk.Caller(r))
}
