package consensus

import "github.com/hashicorp/raft"

// hashicorp/raft votes only for the voters that it knows. A manager that has missed a promotion would refuse the new voter, and could
// not win with its own, shorter log: a majority would be up without a leader. So it must vote for any candidate with a current log
// (Ongaro, "Consensus: Bridging Theory and Practice", 4.1). A removed manager still loses, since its log lacks the removal, and
// rpc.Authorizer decides who may ask at all.

// inbox gives raft the requests that Node.receive passes on.
type inbox struct {
	redirector
	requests chan raft.RPC
}

// Consumer implements raft.Transport.
func (t inbox) Consumer() <-chan raft.RPC { return t.requests }

// receive passes the requests of peers on to raft. Heartbeats do not come this way.
func (n *Node) receive(to inbox) {
	for {
		var request raft.RPC
		select {
		case request = <-n.transport.Consumer():
		case <-n.stop:
			return
		}
		switch c := request.Command.(type) {
		case *raft.RequestPreVoteRequest:
			n.admitCandidate(&c.RPCHeader)
		case *raft.RequestVoteRequest:
			n.admitCandidate(&c.RPCHeader)
		}
		select {
		case to.requests <- request:
		case <-n.stop:
			return
		}
	}
}

// admitCandidate gives a request the ID of a known voter. Raft only checks the ID, and records its vote by the candidate's address.
func (n *Node) admitCandidate(h *raft.RPCHeader) {
	if known := n.voters(""); len(known) > 0 {
		h.ID = []byte(known[0].ID)
	}
}
