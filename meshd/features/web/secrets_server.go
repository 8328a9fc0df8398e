package web

import (
	"context"
	"net/http"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// SecretsPath is the path of requests to managers.
const SecretsPath = "/v1/http-secrets"

const (
	// callsPerSecond and callsBurst limit the requests of each node.
	callsPerSecond, callsBurst = 1, 20
	// maxReply is the data size in bytes after which no more secrets are added to a reply. As JSON, the reply must fit the size
	// limit of package rpc. The node requests the rest separately.
	maxReply = 2 << 20
)

type request struct {
	Names []string
	// Index is the raft index of the newest change of a secret that the node knows of.
	Index uint64 `json:",omitempty"`
}

type reply struct {
	// Data holds the secrets by name. It omits those that do not exist or that no service refers to.
	Data map[string][]byte
}

// registerSecrets adds the handler for secret requests to a manager's server.
func registerSecrets(server *rpc.Server, s *store.Store) {
	server.Handle(SecretsPath, handler(s), certs.RoleManager, certs.RoleWorker)
}

func handler(s *store.Store) http.HandlerFunc {
	pace := rpc.NewRateLimiter(callsPerSecond, callsBurst)
	return rpc.Handler(func(ctx context.Context, req request) (reply, error) {
		node := rpc.Peer(ctx).NodeID
		switch err := pace.Wait(ctx, node, 1); {
		case err != nil:
			return reply{}, err
		case !s.AwaitNode(ctx, node): // a node that leaves before its first session keeps a valid certificate
			return reply{}, rpc.Errorf(errdefs.ErrPermissionDenied, "node %s is not in the swarm", node)
		case s.Changed() < req.Index:
			return reply{}, rpc.Errorf(errdefs.ErrUnavailable, "this manager does not have the newest secrets yet")
		}
		var services []*store.Service
		var secrets []*store.Secret
		var cluster *store.Cluster
		s.View(func(v *store.View) { cluster, services, secrets = v.Cluster(), v.Services(), v.Secrets() })
		return reply{find(cluster, services, secrets, req.Names)}, nil
	})
}

// find returns the requested secrets that the HTTP labels of the swarm or a service refer to. Any node may read those, but no others.
func find(cluster *store.Cluster, services []*store.Service, secrets []*store.Secret, names []string) map[string][]byte {
	named, asked := map[string]bool{}, map[string]bool{}
	for _, name := range names {
		asked[name] = true
	}
	for _, s := range services {
		if label.AsksHTTP(s.Active().Labels) {
			for _, name := range route.Secrets(s.Active().Labels) {
				named[name] = asked[name]
			}
		}
	}
	if cluster != nil {
		name := cluster.Spec.Labels[label.ACMEBinding]
		named[name] = asked[name]
	}
	out, size := map[string][]byte{}, 0
	for _, s := range secrets {
		if name := s.Spec.Name; named[name] && size < maxReply {
			out[name] = s.Spec.Data
			size += len(s.Spec.Data)
		}
	}
	return out
}
