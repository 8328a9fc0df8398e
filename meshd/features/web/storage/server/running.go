package server

import (
	"sync"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// maxRunning limits the concurrent streams of one node and, separately, its concurrent lock requests. A node has two proxies
// during a handover. A lock request waits for up to message.MaxWait. If it was forwarded to the leader, it uses memory there that
// all requests of the forwarding manager share.
const maxRunning = 4

// running counts each node's requests in flight.
type running struct {
	mu    sync.Mutex
	nodes map[string]int
}

// begin counts a request until end is called. It returns an error if the node has too many.
func (r *running) begin(node string) (end func(), err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.nodes[node] >= maxRunning {
		return nil, rpc.Errorf(errdefs.ErrUnavailable, "node %s has %d such requests already; try again", node, maxRunning)
	}
	if r.nodes == nil {
		r.nodes = map[string]int{}
	}
	r.nodes[node]++
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.nodes[node]--; r.nodes[node] == 0 {
			delete(r.nodes, node)
		}
	}, nil
}
