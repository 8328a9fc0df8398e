package linkwatch

import (
	"context"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
	"github.com/meshd/meshd/overlay"
)

// This file lets a node ask a peer for its side of an examination. The request goes through the managers, since the path to the peer is
// in doubt. A node can ask only about its own links.

const (
	// managerPath is the path of a node's request to a manager.
	managerPath = "/v1/witness"
	// NodePath is the path of a manager's request to the peer.
	NodePath = "/mesh/net/witness"
	// questionsPerSecond and questionsBurst limit the requests of each node.
	questionsPerSecond, questionsBurst = 3, 2 * maxTroubled
	// askTimeout leaves a busy peer much time.
	askTimeout = examinationTime + 10*time.Second
)

// Question names a link by the ID of its other end.
type Question struct {
	Peer      string
	Encrypted bool `json:",omitempty"`
}

func questionAbout(l overlay.UsedLink) Question { return Question{l.ID, l.Encrypted} }

// AskManager implements Config.Ask. manager waits for a session, and returns the address of its manager.
func AskManager(ctx context.Context, via rpc.Caller, manager func(context.Context) string, q Question) (a overlay.Arrival, err error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	addr := manager(ctx)
	if addr == "" {
		return a, ctx.Err()
	}
	err = via.Call(ctx, addr, managerPath, q, &a)
	return a, err
}

// Register adds the handler for the requests of nodes to a manager's server. nodes leads to their sessions.
func Register(server *rpc.Server, s *store.Store, nodes http.RoundTripper) {
	pace := rpc.NewRateLimiter(questionsPerSecond, questionsBurst)
	server.Handle(managerPath, rpc.Handler(func(ctx context.Context, q Question) (overlay.Arrival, error) {
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		caller := rpc.Peer(ctx).NodeID
		if err := pace.Wait(ctx, caller, 1); err != nil {
			return overlay.Arrival{}, err
		}
		var peer *store.Node
		s.View(func(v *store.View) { peer = v.Node(q.Peer) })
		if peer == nil {
			return overlay.Arrival{}, rpc.Errorf(errdefs.ErrInvalidArgument, "the other end of the link is no node")
		}
		query := url.Values{"peer": {caller}, "encrypted": {strconv.FormatBool(q.Encrypted)}}
		arrived, err := tunnel.Ask[overlay.Arrival](nodes, NodePath+"?"+query.Encode())(ctx, peer)
		if err != nil {
			return overlay.Arrival{}, rpc.Errorf(errdefs.ErrUnavailable, "%v", err)
		}
		return arrived, nil
	}), certs.RoleManager, certs.RoleWorker)
}

// ServeHTTP is the handler of NodePath.
func (w *Watcher) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	q := Question{r.URL.Query().Get("peer"), r.URL.Query().Get("encrypted") == "true"}
	rpc.RawHandler(func(r *http.Request) (overlay.Arrival, error) { return w.Witness(r.Context(), q) })(out, r)
}

// Witness probes the peer that examines a link, and returns what has arrived from it.
func (w *Watcher) Witness(ctx context.Context, q Question) (overlay.Arrival, error) {
	links := w.cfg.Overlay.Links()
	i := slices.IndexFunc(links, func(l overlay.UsedLink) bool { return questionAbout(l) == q })
	if i < 0 {
		return overlay.Arrival{}, rpc.Errorf(errdefs.ErrUnavailable, "this node does not know that link yet")
	}
	ctx, cancel := context.WithTimeout(ctx, examinationTime)
	defer cancel()
	result, err := w.probeClosely(ctx, links[i].Link)
	return result.Arrived, err
}

// ownAddr returns the address that peers know this node by.
func (w *Watcher) ownAddr() netip.Addr {
	self, nodes := w.cfg.Cluster()
	for _, n := range nodes {
		if n.ID == self {
			return n.DataAddr
		}
	}
	return netip.Addr{}
}
