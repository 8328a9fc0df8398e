package bulk

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"

	"github.com/meshd/meshd/orchestrator/protocol"
)

// maxPeerConns limits all connections with one node. On a manager, it leaves half of that node's tunnels for logs and commands.
const maxPeerConns = 512

// peers holds the nodes of the cluster and the open connections with them.
type peers struct {
	mu    sync.Mutex
	nodes []protocol.Node
	open  map[string]map[*conn]struct{} // by node ID
	// relayed has the nodes to which the last connection went through a manager.
	relayed map[string]bool
	closed  bool
}

func newPeers() *peers {
	return &peers{open: map[string]map[*conn]struct{}{}, relayed: map[string]bool{}}
}

// find returns a node, or an error if it is not in the cluster.
func find(nodes []protocol.Node, id string) (protocol.Node, error) {
	i, ok := slices.BinarySearchFunc(nodes, id, func(n protocol.Node, id string) int { return cmp.Compare(n.ID, id) })
	if !ok {
		return protocol.Node{}, fmt.Errorf("node %.64q is not known in the swarm", id)
	}
	return nodes[i], nil
}

// get returns a node, and whether the last connection to it was relayed.
func (p *peers) get(id string) (node protocol.Node, relayed bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	node, err = find(p.nodes, id)
	return node, p.relayed[id], err
}

// setRelayed records the path of a new connection, and reports whether the last one took the other.
func (p *peers) setRelayed(id string, relayed bool) (changed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	changed = p.relayed[id] != relayed
	delete(p.relayed, id)
	if relayed {
		p.relayed[id] = true
	}
	return changed
}

// set replaces the nodes. It closes the connections with those that were removed or have gone down, since TCP would retransmit to a dead
// host for a quarter of an hour.
func (p *peers) set(nodes []protocol.Node) {
	var lost []*conn
	p.mu.Lock()
	for id, conns := range p.open {
		before, _ := find(p.nodes, id)
		if now, err := find(nodes, id); err != nil || now.Down && !before.Down {
			lost = slices.AppendSeq(lost, maps.Keys(conns))
		}
	}
	maps.DeleteFunc(p.relayed, func(id string, _ bool) bool { _, err := find(nodes, id); return err != nil })
	p.nodes = nodes
	p.mu.Unlock()
	for _, c := range lost {
		c.Close()
	}
}

// close closes all connections and refuses new ones.
func (p *peers) close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.set(nil)
}

// add tracks a connection with a node until it is closed. After an error, it is closed.
func (p *peers) add(node string, raw net.Conn) (net.Conn, error) {
	c := &conn{paced: newPaced(raw), node: node, peers: p}
	if err := p.track(c); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (p *peers) track(c *conn) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch _, err := find(p.nodes, c.node); {
	case p.closed:
		return net.ErrClosed
	case err != nil:
		return err
	case len(p.open[c.node]) >= maxPeerConns:
		return fmt.Errorf("too many connections with node %s", c.node)
	case p.open[c.node] == nil:
		p.open[c.node] = map[*conn]struct{}{}
	}
	p.open[c.node][c] = struct{}{}
	return nil
}

// conn is a direct or relayed connection with a node.
type conn struct {
	*paced
	node  string
	peers *peers
}

// Close implements net.Conn. It does not block.
func (c *conn) Close() error {
	p := c.peers
	p.mu.Lock()
	delete(p.open[c.node], c)
	if len(p.open[c.node]) == 0 {
		delete(p.open, c.node)
	}
	p.mu.Unlock()
	err := socketOf(c.Conn).Close() // TLS would first try to send an alert, for up to 5 s; HTTP detects truncation without it
	c.Conn.Close()
	return err
}

// socketOf returns the connection below TLS and other wrappers.
func socketOf(c net.Conn) net.Conn {
	if wrapper, ok := c.(interface{ NetConn() net.Conn }); ok {
		return socketOf(wrapper.NetConn())
	}
	return c
}
