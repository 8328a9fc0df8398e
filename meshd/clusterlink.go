package meshd

import (
	"context"
	"errors"
	"net/http"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/doctor/linkwatch"
	"github.com/meshd/meshd/meshd/membership"
	"github.com/meshd/meshd/meshd/web/storage/server"
	"github.com/meshd/meshd/orchestrator/demand"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/transport/bulk"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/overlay"
)

// clusterLink reaches managers and other nodes through the current node. The parts outlive nodes, which end when their role changes.
type clusterLink struct{ member *clusterMember }

var errNoCluster = errdefs.ErrUnavailable.WithMessage("this node is not part of a swarm")

// Call implements pull.Cluster.
func (l clusterLink) Call(ctx context.Context, path string, in, out any) error {
	if n := l.member.Node(); n != nil {
		return n.Agent.Call(ctx, path, in, out)
	}
	return errNoCluster
}

// RoundTrip implements pull.Cluster.
func (l clusterLink) RoundTrip(r *http.Request) (*http.Response, error) {
	if n := l.member.Node(); n != nil {
		return n.Bulk.RoundTrip(r)
	}
	return nil, errNoCluster
}

// permit asks a manager whether the caller of a request may have an image.
func (l clusterLink) permit(r *http.Request, image string) error {
	return sources.Client{Call: l.Call}.Permit(r.Context(), image, bulk.Caller(r))
}

// isDeployed is takeover.Host.Deployed.
func (l clusterLink) isDeployed(ctx context.Context, project string) (bool, error) {
	if n := l.member.Node(); n != nil {
		return n.Agent.IsDeployed(ctx, project)
	}
	return false, errors.New("this node is not in a swarm")
}

// session returns the node's session with a manager.
func (l clusterLink) session(ctx context.Context) (s server.Session, err error) {
	n := l.member.Node()
	if n == nil {
		return s, rpc.Errorf(errdefs.ErrUnavailable, "this node is not in a swarm")
	}
	s = server.Session{Client: n.Client, Manager: n.Agent.Manager(ctx), AwaitLoss: n.Agent.AwaitLoss}
	if s.Manager == "" {
		return s, rpc.Errorf(errdefs.ErrUnavailable, "this node has no connection to a manager of the swarm")
	}
	return s, nil
}

// managerClient returns an RPC client and the address of a manager.
func (l clusterLink) managerClient(ctx context.Context) (*rpc.Client, string, error) {
	s, err := l.session(ctx)
	return s.Client, s.Manager, err
}

// wake asks the leader to start the tasks of a sleeping service.
func (l clusterLink) wake(ctx context.Context, r demand.Wake) error {
	client, manager, err := l.managerClient(ctx)
	if err != nil {
		return err
	}
	return client.Call(ctx, manager, demand.WakePath, r, &struct{}{})
}

// askWitness asks another node, through a manager, which probes have reached it.
func (l clusterLink) askWitness(ctx context.Context, q linkwatch.Question) (overlay.Arrival, error) {
	n := l.member.Node()
	if n == nil {
		return overlay.Arrival{}, membership.ErrNotInSwarm
	}
	return linkwatch.AskManager(ctx, n.Client, n.Agent.Manager, q)
}
