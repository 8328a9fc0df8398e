package consensus

import (
	"context"
	"io"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Only a leader can store a member's new address, so there would never be one after most members have moved. A redirect lets this node
// reach a member until its address is stored. The members stay the same, and each connection is checked for the member's certificate.

// redirectLife is how long a redirect lasts unless it is repeated.
const redirectLife = time.Minute

type redirect struct {
	from, to string // from is without a port; see vacated
	until    time.Time
}

// redirects has the redirects by node ID.
type redirects struct {
	mu   sync.Mutex
	byID map[string]redirect
}

// Redirect makes raft reach a member at addr, if it responds there and no longer at the address that was used so far.
func (n *Node) Redirect(ctx context.Context, id, addr string) {
	m, ok := n.member(id)
	if !ok || id == n.cfg.NodeID {
		return
	}
	if used := n.stream.resolve(id, m.Addr); used != addr {
		if n.probe(ctx, id, addr) != nil || n.staysAt(ctx, id, used, addr) || ctx.Err() != nil {
			return
		}
		n.cfg.Logger.Info("manager found at a new address", "node", id, "address", addr)
	}
	r := &n.stream.redirects
	r.mu.Lock()
	defer r.mu.Unlock()
	if delete(r.byID, id); addr != m.Addr {
		r.byID[id] = redirect{vacated(m.Addr), addr, time.Now().Add(redirectLife)}
	}
}

// pathAddr returns the address that a manager advertises.
const pathAddr = "/v1/member/addr"

// staysAt reports whether a member responds at the address used, and does not advertise next there. One machine may have both addresses.
func (n *Node) staysAt(ctx context.Context, id, used, next string) bool {
	var advertised string
	return n.probe(ctx, id, used) == nil && (n.cfg.Client.Call(ctx, used, pathAddr, nil, &advertised) != nil || advertised != next)
}

// Located returns the members with the addresses at which this node calls them.
func (n *Node) Located() []Member {
	all := n.Members()
	for i, m := range all {
		if all[i].Addr = n.stream.resolve(m.ID, m.Addr); m.ID == n.cfg.NodeID {
			all[i].Addr = n.cfg.Addr
		}
	}
	return all
}

// resolve returns the address at which to call a member.
func (r *redirects) resolve(id, stored string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	addr := stored
	for other, d := range r.byID {
		switch {
		case time.Now().After(d.until), other == id && d.from != vacated(stored):
			delete(r.byID, other)
		case other == id:
			return d.to
		case d.to == stored: // raft would count that member's vote twice
			addr = vacated(stored)
		}
	}
	return addr
}

// vacated returns an address at which nothing responds, for a member whose address belongs to another one now.
func vacated(addr string) string {
	host, _, _ := net.SplitHostPort(addr) // without a host, nothing responds either
	return net.JoinHostPort(host, "0")
}

// IsVacated reports whether the address of a member says that it has none.
func IsVacated(addr string) bool { return addr == vacated(addr) }

// redirector applies redirects to raft's requests.
type redirector struct {
	voteRetrier
	redirects *redirects
}

func (t redirector) at(id raft.ServerID, to raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(t.redirects.resolve(string(id), string(to)))
}

// AppendEntries implements raft.Transport.
func (t redirector) AppendEntries(id raft.ServerID, to raft.ServerAddress, in *raft.AppendEntriesRequest, out *raft.AppendEntriesResponse) error {
	return t.voteRetrier.AppendEntries(id, t.at(id, to), in, out)
}

// RequestVote implements raft.Transport.
func (t redirector) RequestVote(id raft.ServerID, to raft.ServerAddress, in *raft.RequestVoteRequest, out *raft.RequestVoteResponse) error {
	return t.voteRetrier.RequestVote(id, t.at(id, to), in, out)
}

// RequestPreVote implements raft.WithPreVote.
func (t redirector) RequestPreVote(id raft.ServerID, to raft.ServerAddress, in *raft.RequestPreVoteRequest, out *raft.RequestPreVoteResponse) error {
	return t.voteRetrier.RequestPreVote(id, t.at(id, to), in, out)
}

// InstallSnapshot implements raft.Transport.
func (t redirector) InstallSnapshot(
	id raft.ServerID, to raft.ServerAddress, in *raft.InstallSnapshotRequest, out *raft.InstallSnapshotResponse, data io.Reader,
) error {
	return t.voteRetrier.InstallSnapshot(id, t.at(id, to), in, out, data)
}

// TimeoutNow implements raft.Transport.
func (t redirector) TimeoutNow(id raft.ServerID, to raft.ServerAddress, in *raft.TimeoutNowRequest, out *raft.TimeoutNowResponse) error {
	return t.voteRetrier.TimeoutNow(id, t.at(id, to), in, out)
}
