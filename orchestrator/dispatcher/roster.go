package dispatcher

import (
	"cmp"
	"maps"
	"reflect"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// roster holds what every node must know of the cluster: the other nodes, the managers and the
// keys. Sessions get only what changed since their last message.
type roster struct {
	nodes    map[string]protocol.Node
	managers []swarm.Peer
	// gossipKeys has the key in use first.
	gossipKeys [][]byte
	// trust is nil until the cluster object exists.
	trust      *protocol.Trust
	encryption *protocol.Encryption
	changed    changeLog[rosterKey]
	digests    nodeDigests
	// shared has the messages for open sessions, resumed the first messages for nodes that know earlier nodes.
	shared, resumed sharedChanges[protocol.Message]
	// stale lists the nodes to read again from the store. If allStale is set, everything is.
	stale    map[string]bool
	allStale bool
}

// rosterKey names one part of the roster: a node by its ID, or one of the other fields.
type rosterKey struct {
	field rosterField
	node  string
}

type rosterField int

const (
	rosterNode rosterField = iota
	rosterManagers
	rosterGossipKeys
	rosterTrust
	rosterEncryption
)

func newRoster() *roster {
	return &roster{nodes: map[string]protocol.Node{}, stale: map[string]bool{}, allStale: true}
}

// refresh reads what is stale from the store.
func (r *roster) refresh(v *store.View) {
	if !r.allStale && len(r.stale) == 0 {
		return
	}
	if r.allStale {
		for id := range r.nodes {
			r.stale[id] = true
		}
		for _, n := range v.Nodes() {
			r.stale[n.ID] = true
		}
	}
	for _, id := range slices.Sorted(maps.Keys(r.stale)) {
		r.refreshNode(id, v.Node(id))
	}
	if peers := managers(v); !slices.Equal(peers, r.managers) {
		r.managers = peers
		r.changed.Add(rosterKey{field: rosterManagers})
	}
	if keys := gossipKeys(v.Cluster()); !sameKeys(keys, r.gossipKeys) {
		r.gossipKeys = keys
		r.changed.Add(rosterKey{field: rosterGossipKeys})
	}
	if trust := trust(v.Cluster()); !reflect.DeepEqual(trust, r.trust) {
		r.trust = trust
		r.changed.Add(rosterKey{field: rosterTrust})
	}
	if encryption := encryption(v.Cluster()); !reflect.DeepEqual(encryption, r.encryption) {
		r.encryption = encryption
		r.changed.Add(rosterKey{field: rosterEncryption})
	}
	r.digests.record(r.changed.Position())
	clear(r.stale)
	r.allStale = false
	r.changed.Trim(minChanges + 2*len(r.nodes)) // it also has nodes that were removed
}

// refreshNode takes a node from the store, where n is nil if it was removed.
func (r *roster) refreshNode(id string, n *store.Node) {
	old, known := r.nodes[id]
	switch {
	case n == nil && !known:
		return
	case n == nil:
		delete(r.nodes, id)
		r.digests.remove(id)
	default:
		next := peerNode(n)
		if known && reflect.DeepEqual(old, next) {
			return
		}
		r.nodes[id] = next
		r.digests.put(next)
	}
	r.changed.Add(rosterKey{node: id})
}

// since returns a message with what changed after a position. At position zero the receiver knows
// nothing yet. since reports false if the log does not reach back that far.
func (r *roster) since(position uint64) (m *shared[protocol.Message], ok bool) {
	if position != 0 && !r.changed.Reaches(position) {
		return nil, false
	}
	return r.shared.get(position, r.changed.Position(), func() protocol.Message { return r.collect(position) }), true
}

// first returns the first message of a session. If digest is a recent one, it has only the nodes that changed since. All nodes
// of a failed manager connect to the others at once. With 5,000 nodes, the full lists for them would be a gigabyte.
func (r *roster) first(digest string) *shared[protocol.Message] {
	position, known := r.digests.position(digest)
	if !known || !r.changed.Reaches(position) {
		m, _ := r.since(0)
		return m
	}
	return r.resumed.get(position, r.changed.Position(), func() protocol.Message {
		m := r.withSettings(r.collect(position))
		m.NodesKept = true
		return m
	})
}

// withSettings returns a message with all parts of the roster other than nodes.
func (r *roster) withSettings(m protocol.Message) protocol.Message {
	m.Managers, m.GossipKeys, m.Trust, m.Encryption = r.managers, r.gossipKeys, r.trust, r.encryption
	return m
}

func (r *roster) collect(position uint64) (m protocol.Message) {
	if position == 0 {
		return r.withSettings(protocol.Message{Nodes: slices.SortedFunc(maps.Values(r.nodes), byID), NodesDigest: r.digests.current()})
	}
	for _, k := range r.changed.Since(position) {
		switch k.field {
		case rosterNode:
			if n, there := r.nodes[k.node]; there {
				m.Nodes = append(m.Nodes, n)
			} else {
				m.NodesGone = append(m.NodesGone, k.node)
			}
		case rosterManagers:
			m.Managers = r.managers
		case rosterGossipKeys:
			m.GossipKeys = r.gossipKeys
		case rosterTrust:
			m.Trust = r.trust
		case rosterEncryption:
			m.Encryption = r.encryption
		}
	}
	slices.SortFunc(m.Nodes, byID)
	if len(m.Nodes)+len(m.NodesGone) > 0 {
		m.NodesDigest = r.digests.current()
	}
	return m
}

func byID(a, b protocol.Node) int { return cmp.Compare(a.ID, b.ID) }

// managers returns the managers whose control address is known.
func managers(v *store.View) (out []swarm.Peer) {
	for _, n := range v.Nodes() {
		if addr := peerAddr(n); addr != "" {
			out = append(out, swarm.Peer{NodeID: n.ID, Addr: addr})
		}
	}
	return out
}
