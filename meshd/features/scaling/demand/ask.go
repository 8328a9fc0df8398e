package demand

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

const (
	// Timeout is how long Ask waits for a node.
	Timeout = 3 * time.Second
	// maxFigure is more than any node can have in progress.
	maxFigure = 1e8
	maxReport = 1 << 20 // bytes
)

// Ask returns the reports of nodes by their IDs, and the sorted IDs of those that are down, silent or not ready.
func Ask(ctx context.Context, via http.RoundTripper, nodes []*store.Node, q Query) (byNode map[string]Report, missing []string) {
	byNode = map[string]Report{}
	rpc.AskAll(ctx, nodes, rpc.Fanout{Parallel: 64, Each: Timeout}, func(ctx context.Context, n *store.Node) (Report, error) {
		if n.Status.State == swarm.NodeStateDown {
			return nil, tunnel.ErrDown
		}
		return askNode(ctx, via, n.ID, q)
	}, func(i int, r Report, err error) {
		if err != nil {
			missing = append(missing, nodes[i].ID)
		} else {
			byNode[nodes[i].ID] = r
		}
	})
	slices.Sort(missing)
	return byNode, missing
}

func askNode(ctx context.Context, via http.RoundTripper, node string, q Query) (Report, error) {
	body, _ := json.Marshal(q) // cannot fail
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+node+NodePath, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	resp, err := via.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, tunnel.StatusError(resp)
	}
	var r Report
	if err := tunnel.NewDecoder(resp.Body, maxReport).Decode(&r); err != nil {
		return nil, err
	}
	asked := Report{}
	for _, id := range q.Services {
		if u, ok := r[id]; u.Idle < 0 || min(u.Requests, u.Connections, u.CPU) < 0 || max(u.Requests, u.Connections, u.CPU) > maxFigure {
			return nil, errors.New("the node reports an impossible figure")
		} else if ok {
			asked[id] = u
		}
	}
	return asked, nil
}

// Total returns the use of a service on all nodes, and whether any of them knows it. Idle is the shortest, and the rest are sums.
func Total(byNode map[string]Report, service string) (total Use, known bool) {
	for _, r := range byNode {
		u, ok := r[service]
		if ok && (!known || u.Idle < total.Idle) {
			total.Idle, total.Client, total.Proxied, known = u.Idle, u.Client, u.Proxied, true
		}
		total.Requests += u.Requests
		total.Connections += u.Connections
		total.CPU += u.CPU
		total.Partial = total.Partial || u.Partial
		total.Busy = append(total.Busy, u.Busy...)
		total.Deaf = total.Deaf || u.Deaf
	}
	return total, known
}
