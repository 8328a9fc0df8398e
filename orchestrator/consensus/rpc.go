package consensus

import (
	"context"
	"net/http"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Paths of the calls between managers. Only the leader handles them, except pathProgress.
const (
	pathPropose   = "/v1/propose"
	pathBarrier   = "/v1/barrier"
	pathAdd       = "/v1/member/add"
	pathRemove    = "/v1/member/remove"
	pathTransfer  = "/v1/member/transfer"
	pathWithout   = "/v1/member/without"
	pathProgress  = "/v1/member/progress"
	pathReachable = "/v1/member/reachable"
)

type proposeRequest struct{ Entry []byte }

type barrierReply struct{ Index uint64 }

type memberRequest struct {
	ID   string
	Addr string `json:",omitempty"`
}

type reachableReply struct{ Members map[string]bool }

func (n *Node) register() {
	n.registerProgress()
	n.handle(pathPropose, func(ctx context.Context, r *http.Request) (any, error) {
		var in proposeRequest
		if err := rpc.Read(r, &in); err != nil {
			return nil, err
		}
		return n.apply(ctx, in.Entry)
	})
	n.handle(pathBarrier, func(ctx context.Context, _ *http.Request) (any, error) {
		index, err := n.readIndex(ctx)
		return barrierReply{index}, err
	})
	n.handleMember(pathAdd, func(ctx context.Context, m memberRequest) (any, error) {
		return nil, n.addVoter(ctx, m.ID, m.Addr)
	})
	n.handleMember(pathRemove, func(_ context.Context, m memberRequest) (any, error) {
		return nil, n.remove(m.ID)
	})
	n.handleMember(pathTransfer, func(context.Context, memberRequest) (any, error) {
		return nil, n.transfer()
	})
	n.handleMember(pathWithout, func(ctx context.Context, m memberRequest) (any, error) {
		return n.without(ctx, m.ID), nil
	})
	n.handleMember(pathReachable, func(context.Context, memberRequest) (any, error) {
		return reachableReply{n.reachable()}, nil
	})
}

func (n *Node) handle(path string, fn func(context.Context, *http.Request) (any, error)) {
	n.cfg.Server.Handle(path, func(w http.ResponseWriter, r *http.Request) {
		if !n.IsLeader() {
			rpc.Fail(w, errNotLeader())
			return
		}
		out, err := fn(r.Context(), r)
		if err != nil {
			rpc.Fail(w, err)
			return
		}
		rpc.Reply(w, out)
	}, certs.RoleManager)
}

func (n *Node) handleMember(path string, fn func(context.Context, memberRequest) (any, error)) {
	n.handle(path, func(ctx context.Context, r *http.Request) (any, error) {
		var m memberRequest
		if err := rpc.Read(r, &m); err != nil {
			return nil, err
		}
		return fn(ctx, m)
	})
}
