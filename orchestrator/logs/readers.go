package logs

import (
	"context"
	"sync"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Reading the log of a task takes one connection to its node.
const (
	// maxTasks limits the tasks that one request reads at a time.
	maxTasks = 2000
	// maxReaders limits the tasks that a manager reads at a time for all requests.
	maxReaders = 4000
	// maxCalls limits the calls to one node that wait for a response, for each request. A node
	// drops calls if too many arrive at once.
	maxCalls = 16
)

// Readers counts the tasks that a manager reads for all requests. The zero value is ready for
// use.
type Readers struct {
	mu sync.Mutex
	n  int
}

// enter adds more tasks to a request that already reads some. It returns an error if that
// exceeds a limit.
func (r *Readers) enter(already, more int) error {
	if already+more > maxTasks {
		return rpc.Errorf(errdefs.ErrResourceExhausted,
			"these are the logs of %d tasks, but at most %d can be read at once; request the logs of single tasks by their IDs", already+more, maxTasks)
	}
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.n+more > maxReaders {
		return rpc.Errorf(errdefs.ErrResourceExhausted,
			"this manager already reads the logs of %d tasks and cannot read %d more (the limit is %d); close other requests for logs, or use another manager", r.n, more, maxReaders)
	}
	r.n += more
	return nil
}

func (r *Readers) leave(n int) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.n -= n
}

// calls limits the calls to each node that have no response yet.
type calls struct {
	mu    sync.Mutex
	nodes map[string]chan struct{}
}

// begin waits until a node may be called. Call answered when the node has responded. It may be
// called more than once.
func (c *calls) begin(ctx context.Context, node string) (responded func(), err error) {
	c.mu.Lock()
	if c.nodes == nil {
		c.nodes = map[string]chan struct{}{}
	}
	turns := c.nodes[node]
	if turns == nil {
		turns = make(chan struct{}, maxCalls)
		c.nodes[node] = turns
	}
	c.mu.Unlock()
	select {
	case turns <- struct{}{}:
		return sync.OnceFunc(func() { <-turns }), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
