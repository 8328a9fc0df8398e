package node

import (
	"context"
	"net/http"
	"sync/atomic"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Current is the node that runs now. The parts of the daemon outlive nodes, and reach the cluster through it.
type Current struct{ node atomic.Pointer[Node] }

// Node returns the node, or nil if this machine is not in a cluster.
func (c *Current) Node() *Node { return c.node.Load() }

// Set replaces the node. Only package membership calls it.
func (c *Current) Set(n *Node) { c.node.Store(n) }

// Parts returns the values that features have added to the node; see member.Part.
func (c *Current) Parts() (values []any) {
	if n := c.Node(); n != nil {
		for _, p := range n.Features {
			values = append(values, p.Value)
		}
	}
	return values
}

var errNoCluster = errdefs.ErrUnavailable.WithMessage("this node is not part of a swarm")

// Call sends a request to the manager of the node's session.
func (c *Current) Call(ctx context.Context, path string, in, out any) error {
	if n := c.Node(); n != nil {
		return n.Agent.Call(ctx, path, in, out)
	}
	return errNoCluster
}

// RoundTrip sends a request for bulk data to another node.
func (c *Current) RoundTrip(r *http.Request) (*http.Response, error) {
	if n := c.Node(); n != nil {
		return n.Bulk.RoundTrip(r)
	}
	return nil, errNoCluster
}

// Session returns the node and the address of the manager with which it has a session.
func (c *Current) Session(ctx context.Context) (n *Node, manager string, _ error) {
	n = c.Node()
	if n == nil {
		return nil, "", rpc.Errorf(errdefs.ErrUnavailable, "this node is not in a swarm")
	}
	manager = n.Agent.Manager(ctx)
	if manager == "" {
		return nil, "", rpc.Errorf(errdefs.ErrUnavailable, "this node has no connection to a manager of the swarm")
	}
	return n, manager, nil
}

// Manager is like Session, but returns the node's client.
func (c *Current) Manager(ctx context.Context) (_ *rpc.Client, addr string, _ error) {
	n, addr, err := c.Session(ctx)
	if err != nil {
		return nil, "", err
	}
	return n.Client, addr, nil
}
