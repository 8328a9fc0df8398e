package consensus

import (
	"context"
	"net/http"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Paths of the calls between managers. Only the leader handles them, except pathProgress.
const (
	pathPropose   = "/v1/propose"
	pathRelease   = "/v1/propose/release"
	pathBarrier   = "/v1/barrier"
	pathAdd       = "/v1/member/add"
	pathRemove    = "/v1/member/remove"
	pathTransfer  = "/v1/member/transfer"
	pathWithout   = "/v1/member/without"
	pathProgress  = "/v1/member/progress"
	pathReachable = "/v1/member/reachable"
)

type proposeRequest struct {
	Entry     []byte
	Footprint *store.Footprint `json:",omitempty"`
}

// Term is one in which the sender leads, or zero.
type (
	proposeReply struct {
		outcome
		Term uint64
	}
	barrierReply struct{ Index, Term uint64 }
)

type memberRequest struct {
	ID   string
	Addr string `json:",omitempty"`
}

type reachableReply struct{ Members map[string]bool }

func (n *Node) register() {
	n.registerProgress()
	n.cfg.Server.Handle(pathAddr, func(w http.ResponseWriter, _ *http.Request) { rpc.Reply(w, n.cfg.Addr) }, certs.RoleManager)
	n.handle(pathPropose, rpc.Handler(func(ctx context.Context, in proposeRequest) (any, error) {
		o, err := n.apply(ctx, in)
		return proposeReply{o, n.readyTerm.Load()}, err
	}))
	n.handle(pathRelease, rpc.Handler(func(_ context.Context, transaction uint64) (any, error) {
		n.release(transaction)
		return nil, nil
	}))
	n.handle(pathBarrier, rpc.RawHandler(func(r *http.Request) (any, error) {
		index, err := n.readIndex(r.Context())
		return barrierReply{index, n.readyTerm.Load()}, err
	}))
	n.handle(pathAdd, rpc.Handler(func(ctx context.Context, m memberRequest) (any, error) {
		return nil, n.addVoter(ctx, m.ID, m.Addr)
	}))
	n.handle(pathRemove, rpc.Handler(func(_ context.Context, m memberRequest) (any, error) {
		return nil, n.remove(m.ID)
	}))
	n.handle(pathTransfer, rpc.Handler(func(context.Context, memberRequest) (any, error) {
		return nil, n.transfer()
	}))
	n.handle(pathWithout, rpc.Handler(func(ctx context.Context, m memberRequest) (any, error) {
		return n.without(ctx, m.ID), nil
	}))
	n.handle(pathReachable, rpc.Handler(func(context.Context, memberRequest) (any, error) {
		return reachableReply{n.reachable()}, nil
	}))
}

// handle registers a route of the leader. Other managers refuse its requests without reading them.
func (n *Node) handle(path string, h http.HandlerFunc) {
	n.cfg.Server.Handle(path, func(w http.ResponseWriter, r *http.Request) {
		if !n.IsLeader() {
			rpc.Fail(w, errNotLeader())
			return
		}
		h(w, r)
	}, certs.RoleManager)
}
