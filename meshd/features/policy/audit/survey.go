// Package audit collects the connections that network policy has refused or audited on all nodes, and suggests rules from them. In audit
// mode, a node records the connections that no rule allows, and lets them pass.
//
// Each node has a record of such connections (meshd/observe/connections), which [Register] serves to the managers. On a manager, [Denied]
// and [RefusedTo] return the refused connections, and [Suggest] returns the labels that would allow the recorded ones.
//
// Each manager copies the entries of the nodes into its own record ([Copy]). So entries outlive their node without a write to raft. A new
// manager gets the older entries from the other managers.
package audit

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

var askLimits = rpc.Fanout{Parallel: 32, Each: 20 * time.Second, Total: time.Minute}

// Cluster is the part of a manager that a survey needs.
type Cluster interface {
	Store() *store.Store
	Nodes() http.RoundTripper
}

// question is a request to a node.
type question struct {
	node *store.Node
	path string
}

func toAll(c Cluster, path string) (all []question) {
	c.Store().View(func(v *store.View) {
		for _, n := range v.Nodes() {
			all = append(all, question{n, path})
		}
	})
	return all
}

// ask passes the reports of nodes to use, one at a time. It returns a sentence for each node that has failed, or has missed connections
// since a time.
func ask(ctx context.Context, c Cluster, questions []question, since time.Time, use func(*store.Node, connections.Report)) (gaps []string) {
	get := func(ctx context.Context, q question) (connections.Report, error) { return fetch(ctx, c, q) }
	rpc.AskAll(ctx, questions, askLimits, get, func(i int, r connections.Report, err error) {
		n := questions[i].node
		if err != nil {
			gaps = append(gaps, fmt.Sprintf("cannot read the record of %s: %s", n.Hostname(), protocol.Truncate(err.Error(), protocol.MaxStatusText)))
			return
		}
		gaps = append(gaps, missed(n.Hostname(), r, since)...)
		use(n, r)
	})
	slices.Sort(gaps)
	return gaps
}

func missed(node string, r connections.Report, since time.Time) []string {
	if !r.Lost.After(since) {
		return nil
	}
	return []string{fmt.Sprintf("%s could not record all connections, most recently at %s", node, r.Lost.UTC().Format(time.RFC3339))}
}

// fetch returns the report of a node, or an error for users.
func fetch(ctx context.Context, c Cluster, q question) (r connections.Report, err error) {
	r, err = tunnel.Ask[connections.Report](c.Nodes(), q.path)(ctx, q.node)
	if err != nil {
		return r, err
	}
	now := time.Now().UTC()
	for i, e := range r.Entries {
		if !e.Bounded() {
			return r, errors.New("the node sent invalid entries")
		}
		// An entry from the future would never expire.
		r.Entries[i].First, r.Entries[i].Last = earlier(e.First, now), earlier(e.Last, now)
	}
	return r, nil
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
