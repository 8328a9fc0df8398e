package images

import (
	"context"
	"log/slog"
	"maps"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// pathRelay takes a request that another manager forwards to the leader.
const pathRelay = "/v1/relay/images"

const (
	// longPoll is how long a request waits for its turn.
	longPoll = 2 * time.Second
	// relayTimeout is how long a manager waits for the leader before it decides alone.
	relayTimeout = longPoll + 3*time.Second
	// Each node may send requestRate requests per second. One that reads all services counts as neededCost.
	requestRate, requestBurst, neededCost = 100, 1000, 50
)

// relayed is a request with the node that sent it.
type relayed struct {
	protocol.ImageRequest
	Node string
}

// serverConfig holds the dependencies of a server. All fields must be set.
type serverConfig struct {
	Store *store.Store
	// Confirm returns nil if this manager was the leader of a quorum at some moment during the call.
	Confirm func(context.Context) error
	Leader  rpc.Leader
	// Nodes reaches the keepHandler of each node.
	Nodes http.RoundTripper
	Log   *slog.Logger
}

// server answers the nodes' requests about images.
type server struct {
	cfg    serverConfig
	limit  *rpc.RateLimiter
	copier atomic.Pointer[copier] // nil unless this manager leads

	mu      sync.Mutex
	spreads map[string]*spread // by Name.Key
}

// newServer returns a server.
func newServer(cfg serverConfig) *server {
	return &server{cfg: cfg, limit: rpc.NewRateLimiter(requestRate, requestBurst), spreads: map[string]*spread{}}
}

// register adds the server's routes.
func (s *server) register(r *rpc.Server) {
	r.Handle(protocol.PathImages, rpc.Handler(func(ctx context.Context, req relayed) (protocol.ImageReply, error) {
		return s.route(ctx, relayed{req.ImageRequest, rpc.Peer(ctx).NodeID})
	}), certs.RoleManager, certs.RoleWorker)
	r.Handle(pathRelay, rpc.Handler(s.answer), certs.RoleManager)
}

// lead keeps copies of images until ctx ends. p must be limited to the current term.
func (s *server) lead(ctx context.Context, p store.Proposer) error {
	c := newCopier(s.cfg, p)
	s.copier.Store(c)
	defer s.copier.Store(nil)
	defer c.calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return control.Run(ctx, s.cfg.Store, s.cfg.Log.With("loop", "images"), c)
}

// route passes a node's request to the leader, or answers it if that fails.
func (s *server) route(ctx context.Context, req relayed) (reply protocol.ImageReply, err error) {
	cost := 1
	if req.Step == protocol.ImageNeeded {
		cost = neededCost
	}
	if err := s.limit.Wait(ctx, req.Node, cost); err != nil {
		return reply, err
	}
	if s.copier.Load() == nil {
		reply, err = rpc.OnLeader[protocol.ImageReply](ctx, s.cfg.Leader, pathRelay, req, relayTimeout)
		if err == nil || errdefs.IsPermissionDenied(err) {
			return reply, err
		}
	}
	return s.answer(ctx, req)
}

func (s *server) answer(ctx context.Context, req relayed) (reply protocol.ImageReply, err error) {
	if req.Step == protocol.ImageNeeded {
		if s.copier.Load() == nil || s.cfg.Confirm(ctx) != nil { // an outdated answer could remove the last copy
			return reply, rpc.ErrNoLeader
		}
		s.cfg.Store.View(func(v *store.View) { reply = sources.Needed(v, req.Images) })
		return reply, nil
	}
	image := sources.Parse(req.Images[0])
	if image.Digest == "" {
		return reply, rpc.Errorf(errdefs.ErrInvalidArgument, "%.100q is not the name of an image with a digest", req.Images[0])
	}
	for deadline := time.After(longPoll); ctx.Err() == nil; {
		var turns <-chan struct{}
		s.mu.Lock()
		s.cfg.Store.View(func(v *store.View) { reply, turns, err = s.stepLocked(v, image, req) })
		s.mu.Unlock()
		if reply.Wait == "" {
			return reply, err
		}
		select {
		case <-turns:
		case <-deadline:
			return reply, nil
		case <-ctx.Done():
		}
	}
	return reply, ctx.Err()
}

// stepLocked handles a request about one image. If the node has to wait, turns says when to try again.
func (s *server) stepLocked(v *store.View, image sources.Name, req relayed) (reply protocol.ImageReply, turns <-chan struct{}, err error) {
	if req.Step == protocol.ImagePermit {
		return reply, nil, s.permit(v, req.Peer, image)
	}
	if req.Step == protocol.ImageQuit { // the task may have ended
		if sp := s.spreads[image.Key()]; sp != nil {
			sp.end(req.Node, false)
		}
		return reply, nil, nil
	}
	if err := s.permit(v, req.Node, image); err != nil {
		return reply, nil, err
	}
	sp := s.spreadLocked(image)
	switch req.Step {
	case protocol.ImageLocate:
		reply = sp.locate(v, v.Node(req.Node), req.ImageRequest)
	case protocol.ImageBusy:
		sp.busy(req.Node, req.Peer)
	case protocol.ImageDone:
		sp.end(req.Node, true)
	default:
		err = rpc.Errorf(errdefs.ErrNotImplemented, "unknown step %q", req.Step)
	}
	return reply, sp.turns, err
}

// permit returns an error unless a node needs an image for a task, or is asked to keep a copy.
func (s *server) permit(v *store.View, node string, image sources.Name) error {
	c := s.copier.Load()
	if v.Node(node) != nil && (sources.HasTask(v, node, image) || c != nil && c.asks(node, image.Key())) {
		return nil
	}
	return rpc.Errorf(errdefs.ErrPermissionDenied, "node %q has no task with the image %s", node, image.Key())
}

func (s *server) spreadLocked(image sources.Name) *spread {
	if s.spreads[image.Key()] == nil {
		maps.DeleteFunc(s.spreads, func(_ string, old *spread) bool { return time.Since(old.used) > sources.Retention })
		s.spreads[image.Key()] = newSpread(image)
	}
	sp := s.spreads[image.Key()]
	sp.used = time.Now()
	return sp
}
