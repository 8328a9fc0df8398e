package consensus

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/hashicorp/raft"

	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Member is a member of the raft cluster.
type Member struct {
	ID     string
	Addr   string
	Voter  bool
	Leader bool
}

// permanentError returns an error for a request that would fail again.
func permanentError(format string, args ...any) error {
	return rpc.Errorf(errdefs.ErrFailedPrecondition, format, args...)
}

// changeTimeout limits one change of the raft configuration.
const changeTimeout = 10 * time.Second

// probeTimeout is how long a manager may take to answer a probe.
const probeTimeout = 1500 * time.Millisecond

// Members returns the members of the raft cluster as this node knows them.
func (n *Node) Members() []Member {
	f := n.raft.GetConfiguration()
	if f.Error() != nil {
		return nil
	}
	leader, _ := n.Leader()
	var out []Member
	for _, s := range f.Configuration().Servers {
		out = append(out, Member{
			ID: string(s.ID), Addr: string(s.Address), Voter: s.Suffrage == raft.Voter, Leader: string(s.ID) == leader,
		})
	}
	return out
}

func (n *Node) member(id string) (Member, bool) {
	for _, m := range n.Members() {
		if m.ID == id {
			return m, true
		}
	}
	return Member{}, false
}

// AddVoter adds a manager as a voter, or changes its address. The manager must already answer at
// addr, because adding an unreachable voter could cost the quorum. If a new manager does not
// catch up within some seconds, it stays a learner, and AddVoter returns nil.
func (n *Node) AddVoter(ctx context.Context, id, addr string) error {
	return n.onLeader(ctx, pathAdd, memberRequest{ID: id, Addr: addr}, nil, func(ctx context.Context) error {
		return n.addVoter(ctx, id, addr)
	})
}

func (n *Node) addVoter(ctx context.Context, id, addr string) error {
	before, moves := n.member(id)
	if before.Addr == addr && before.Voter {
		return nil
	}
	if moves && n.respondsElsewhere(ctx, before, addr) {
		return permanentError("manager %s still responds at %s", id, before.Addr)
	}
	if id != n.cfg.NodeID {
		if err := n.probe(ctx, id, addr); err != nil {
			return permanentError("the new manager cannot be reached from the leader: %v", err)
		}
	}
	for _, m := range n.Members() {
		if m.Addr != addr || m.ID == id {
			continue
		}
		// The probe has shown that the address now belongs to the new manager.
		var err error
		if moves { // DHCP has swapped addresses, so the other one will report its own; AddNonvoter takes no vote away
			err = n.addServer(n.raft.AddNonvoter, m.ID, vacated(addr))
		} else {
			err = n.removeServer(m.ID)
		}
		if err != nil {
			return err
		}
	}
	if m, _ := n.member(id); !m.Voter {
		return n.addLearner(ctx, id, addr)
	}
	return n.addServer(n.raft.AddVoter, id, addr)
}

// respondsElsewhere reports whether a member responds at another address than addr, where its clone is then.
func (n *Node) respondsElsewhere(ctx context.Context, m Member, addr string) bool {
	if m.ID == n.cfg.NodeID {
		return addr != n.cfg.Addr
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	used := n.stream.resolve(m.ID, m.Addr)
	return used != addr && n.peers.reachable(m.ID) && n.staysAt(ctx, m.ID, used, addr)
}

// addServer changes the configuration with raft's AddVoter or AddNonvoter.
func (n *Node) addServer(add func(raft.ServerID, raft.ServerAddress, uint64, time.Duration) raft.IndexFuture, id, addr string) error {
	return n.await(context.Background(), func() error { return add(raft.ServerID(id), raft.ServerAddress(addr), 0, changeTimeout).Error() })
}

func (n *Node) removeServer(id string) error {
	return n.await(context.Background(), func() error { return n.raft.RemoveServer(raft.ServerID(id), 0, changeTimeout).Error() })
}

// probe checks that the manager with this ID answers at its address.
func (n *Node) probe(ctx context.Context, id, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*probeTimeout)
	defer cancel()
	c, got, err := n.cfg.Client.DialRaft(ctx, addr)
	if err != nil {
		return err
	}
	c.Close()
	if got.NodeID != id {
		return fmt.Errorf("%s is the address of node %s, not of %s", addr, got.NodeID, id)
	}
	return nil
}

// Remove removes a manager from the raft cluster. It returns nil if the manager is not a member.
// A leader that is to be removed transfers its leadership first. The removed node may not learn
// that it was removed, so the caller must close its Node.
func (n *Node) Remove(ctx context.Context, id string) error {
	return n.onLeader(ctx, pathRemove, memberRequest{ID: id}, nil, func(ctx context.Context) error {
		return n.remove(id)
	})
}

func (n *Node) remove(id string) error {
	if _, ok := n.member(id); !ok {
		return nil
	}
	if left := n.voters(id); len(left) == 0 {
		return permanentError("node %s is the last manager of the swarm", id)
	}
	if id == n.cfg.NodeID {
		if err := n.transferNow(); err != nil {
			return rpc.Errorf(errdefs.ErrAborted, "leadership transfer failed: %v", err)
		}
		return errNotLeader() // the new leader handles the retried request
	}
	n.announceCommits()
	return n.removeServer(id)
}

// announceTimeout limits announceCommits. It is shorter than leaseTimeout, so that the leader of two managers can still remove the
// other one if that has just failed.
const announceTimeout = leaseTimeout / 2

// announceCommits waits until a quorum knows what is committed now. Followers learn that with the next entry, and raft may send none
// to a member that it removes. One of two managers would then never apply its own demotion, without which it keeps its log.
func (n *Node) announceCommits() {
	last, began := n.raft.LastIndex(), time.Now()
	n.raft.Barrier(announceTimeout)
	poll(announceTimeout-time.Since(began), func() bool { return n.raft.CommitIndex() > last })
}

// Rest describes the voters that remain without a certain manager.
type Rest struct {
	Voters int
	// Silent lists the IDs of voters that do not answer, or cannot write to their disks.
	Silent []string
}

// Quorum reports whether the remaining voters have a quorum after the manager has left raft. It
// is checked before a manager is demoted, leaves or is removed.
func (r Rest) Quorum() bool { return r.Voters-len(r.Silent) > r.Voters/2 }

// Without probes all voters except id and returns their state.
func (n *Node) Without(ctx context.Context, id string) (Rest, error) {
	var r Rest
	err := n.onLeader(ctx, pathWithout, memberRequest{ID: id}, &r, func(ctx context.Context) error {
		r = n.without(ctx, id)
		return nil
	})
	return r, err
}

// Probe asks all voters from this node, so it needs no leader.
func (n *Node) Probe(ctx context.Context) Rest { return n.without(ctx, "") }

func (n *Node) without(ctx context.Context, id string) Rest {
	voters := n.voters(id)
	out := Rest{Voters: len(voters)}
	others := slices.DeleteFunc(voters, func(m Member) bool { return m.ID == n.cfg.NodeID })
	if len(others) < out.Voters && n.Trouble() != nil {
		out.Silent = append(out.Silent, n.cfg.NodeID)
	}
	probe := func(ctx context.Context, m Member) (p progressReply, err error) {
		err = n.probe(ctx, m.ID, m.Addr)
		if err == nil {
			_ = n.cfg.Client.Call(ctx, m.Addr, pathProgress, nil, &p) // it refuses a manager that was demoted
		}
		return p, err
	}
	rpc.AskAll(ctx, others, rpc.Fanout{Total: probeTimeout}, probe, func(i int, p progressReply, err error) {
		if err != nil || p.DiskFails {
			out.Silent = append(out.Silent, others[i].ID)
		}
	})
	slices.Sort(out.Silent)
	return out
}

// voters returns all voters except one.
func (n *Node) voters(except string) []Member {
	return slices.DeleteFunc(n.Located(), func(m Member) bool { return m.ID == except || !m.Voter })
}

// Reachable reports for each member whether it answers the leader's heartbeats.
func (n *Node) Reachable(ctx context.Context) (map[string]bool, error) {
	var r reachableReply
	err := n.onLeader(ctx, pathReachable, nil, &r, func(context.Context) error {
		r.Members = n.reachable()
		return nil
	})
	return r.Members, err
}

func (n *Node) reachable() map[string]bool {
	out := map[string]bool{}
	for _, m := range n.Members() {
		out[m.ID] = m.ID == n.cfg.NodeID || n.peers.reachable(m.ID)
	}
	return out
}
