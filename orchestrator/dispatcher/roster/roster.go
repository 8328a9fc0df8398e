// Package roster tracks the cluster state that every node needs, which is the list of nodes, the managers and the keys.
// A node gets only the changes since its last message, even if another manager sent that message.
package roster

import (
	"bytes"
	"cmp"
	"maps"
	"reflect"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/changelog"
	"github.com/meshd/meshd/orchestrator/dispatcher/render"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// Roster is the current state with its recent changes. It is not safe for concurrent use.
type Roster struct {
	nodes    map[string]protocol.Node
	managers []swarm.Peer
	// gossipKeys has the key in use first.
	gossipKeys [][]byte
	// trust is nil until the cluster object exists.
	trust      *protocol.Trust
	encryption *protocol.Encryption
	changed    changelog.Log[rosterKey]
	digests    nodeDigests
	// shared has the messages for open sessions, resumed the first messages for nodes that know earlier nodes.
	shared, resumed changelog.Deltas[protocol.Message]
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

// New returns a Roster that reads the store at its first use.
func New() *Roster {
	return &Roster{nodes: map[string]protocol.Node{}, stale: map[string]bool{}, allStale: true}
}

// Invalidate records that some nodes have changed, or that anything may have.
func (r *Roster) Invalidate(nodes map[string]bool, all bool) {
	maps.Copy(r.stale, nodes)
	r.allStale = r.allStale || all
}

// Position returns the position of a session that was sent the last result of Since or First.
func (r *Roster) Position() uint64 { return r.changed.Position() }

// refresh reads what is stale from the store.
func (r *Roster) refresh(v *store.View) {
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
	r.changed.Trim(changelog.MinChanges + 2*len(r.nodes)) // it also has nodes that were removed
}

// refreshNode takes a node from the store, where n is nil if it was removed.
func (r *Roster) refreshNode(id string, n *store.Node) {
	old, known := r.nodes[id]
	switch {
	case n == nil && !known:
		return
	case n == nil:
		delete(r.nodes, id)
		r.digests.remove(id)
	default:
		next := render.Node(n)
		if known && reflect.DeepEqual(old, next) {
			return
		}
		r.nodes[id] = next
		r.digests.put(next)
	}
	r.changed.Add(rosterKey{node: id})
}

// Since returns a message with what changed after a position. At position zero the receiver knows
// nothing yet. Since reports false if the log does not reach back that far.
func (r *Roster) Since(v *store.View, position uint64) (m *changelog.Delta[protocol.Message], ok bool) {
	r.refresh(v)
	if position != 0 && !r.changed.Reaches(position) {
		return nil, false
	}
	return r.shared.Get(position, r.changed.Position(), func() protocol.Message { return r.collect(position) }), true
}

// First returns the first message of a session. If digest is a recent one, it has only the nodes that changed since. All nodes
// of a failed manager connect to the others at once. With 5,000 nodes, the full lists for them would be a gigabyte.
func (r *Roster) First(v *store.View, digest string) *changelog.Delta[protocol.Message] {
	r.refresh(v)
	position, known := r.digests.position(digest)
	if !known || !r.changed.Reaches(position) {
		m, _ := r.Since(v, 0)
		return m
	}
	return r.resumed.Get(position, r.changed.Position(), func() protocol.Message {
		m := r.withSettings(r.collect(position))
		m.NodesKept = true
		return m
	})
}

// withSettings returns a message with all parts of the roster other than nodes.
func (r *Roster) withSettings(m protocol.Message) protocol.Message {
	m.Managers, m.GossipKeys, m.Trust, m.Encryption = r.managers, r.gossipKeys, r.trust, r.encryption
	return m
}

func (r *Roster) collect(position uint64) (m protocol.Message) {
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
		if addr := render.ManagerAddr(n); addr != "" {
			out = append(out, swarm.Peer{NodeID: n.ID, Addr: addr})
		}
	}
	return out
}

// gossipKeys returns the gossip keys of the cluster, the key in use first.
func gossipKeys(c *store.Cluster) [][]byte {
	if c == nil {
		return nil
	}
	var out [][]byte
	for _, k := range c.GossipKeys {
		out = append(out, k.Key)
	}
	used := max(slices.IndexFunc(c.GossipKeys, func(k store.GossipKey) bool { return k.InUse }), 0)
	for i := used; i > 0; i-- {
		out[i], out[i-1] = out[i-1], out[i]
	}
	return out
}

// trust returns the CA certificate and issuer that nodes must trust, or nil before the cluster
// object exists.
func trust(c *store.Cluster) *protocol.Trust {
	if c == nil {
		return nil
	}
	return &protocol.Trust{Root: c.RootCert, Issuer: c.TLSInfo.CertIssuerPublicKey}
}

func sameKeys(a, b [][]byte) bool { return slices.EqualFunc(a, b, bytes.Equal) }

// encryption returns what nodes must agree on to encrypt, or nil before the cluster object exists.
func encryption(c *store.Cluster) *protocol.Encryption {
	if c == nil {
		return nil
	}
	return new(c.Encryption())
}

// SameSettings reports whether two versions of the cluster have the same keys and certificates. They may be nil.
func SameSettings(a, b *store.Cluster) bool {
	return sameKeys(gossipKeys(a), gossipKeys(b)) && reflect.DeepEqual(trust(a), trust(b)) && reflect.DeepEqual(encryption(a), encryption(b))
}
