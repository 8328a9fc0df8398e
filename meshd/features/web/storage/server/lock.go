package server

import (
	"context"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/features/web/storage/message"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// responseTimeout is how long a request to the leader may take in addition to its wait.
const responseTimeout = 5 * time.Second

// Lead grants locks while this manager is the leader. It returns when ctx ends.
func (s *Server) Lead(ctx context.Context) error {
	l := newLocks()
	if s.firstLeader() {
		l.since = time.Now()
	}
	s.setLocks(l)
	defer s.setLocks(nil)
	l.run(ctx)
	return ctx.Err()
}

// firstLeader reports whether no lock can have been granted before. If so, a new swarm's first certificates need not wait for old
// leases to expire.
func (s *Server) firstLeader() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	restored := false
	s.cfg.Store.View(func(v *store.View) { restored = v.Cluster() != nil && !v.Cluster().Restored.IsZero() })
	first := !s.wasLeader && !restored && s.cfg.First()
	s.wasLeader = true
	return first
}

func (s *Server) setLocks(l *locks) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.locks = l
}

func (s *Server) currentLocks() *locks {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.locks
}

func checkLocks(req message.LockRequest) error {
	all := slices.Concat(req.Claims, req.Release)
	if len(all) > 2*message.MaxLocks || len(req.Claims) > message.MaxLocks {
		return rpc.Errorf(errdefs.ErrInvalidArgument, "a node may have no more than %d locks", message.MaxLocks)
	}
	for _, c := range all {
		if c.Name == "" || c.Token == "" || len(c.Name) > message.MaxName || len(c.Token) > message.MaxToken {
			return rpc.Errorf(errdefs.ErrInvalidArgument, "a lock needs a name of up to %d bytes and a token of up to %d", message.MaxName, message.MaxToken)
		}
	}
	return nil
}

func (s *Server) handleLock(ctx context.Context, req message.LockRequest) (reply message.LockReply, err error) {
	if err := checkLocks(req); err != nil {
		return reply, err
	}
	peer := rpc.Peer(ctx)
	forwarded := req.Node != "" && peer.Role == certs.RoleManager
	if !forwarded {
		req.Node = peer.NodeID
		if err := s.admit(ctx, 1); err != nil {
			return reply, err
		}
		end, err := s.locking.begin(req.Node)
		if err != nil {
			return reply, err
		}
		defer end()
	}
	if l := s.currentLocks(); l != nil {
		return s.grant(ctx, l, req)
	}
	if forwarded {
		return reply, rpc.ErrNoLeader
	}
	reply, err = rpc.OnLeader[message.LockReply](ctx, s.cfg.Leader, message.PathLock, req, min(max(req.Wait, 0), message.MaxWait)+responseTimeout)
	if len(reply.Held) > 0 {
		err = s.awaitIndex(ctx, reply.Index, responseTimeout)
		reply.Index = s.changed() // use this manager's index, since it sends the Updates
	}
	return reply, err
}

// grant handles a request as the leader.
func (s *Server) grant(ctx context.Context, l *locks, req message.LockRequest) (reply message.LockReply, err error) {
	if reply.Held, err = l.claim(ctx, req.Node, req); err != nil || len(reply.Held) == 0 {
		return reply, err
	}
	// Another manager may have become the leader. It waits only for leases that were granted before its election.
	if err := s.cfg.Confirm(ctx); err != nil {
		return message.LockReply{}, err
	}
	reply.Index = s.changed()
	return reply, nil
}
