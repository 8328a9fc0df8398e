package survey

import (
	"context"
	"net/url"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/overlay/policy"
)

const (
	// taskTimeout keeps a silent node from delaying the report of a failure.
	taskTimeout = 5 * time.Second
	// clockSlack allows for the clocks of other nodes, and for the time until they record a connection.
	clockSlack = 5 * time.Second
)

// RefusedTo returns the connections that were refused to the service of a task during the task's life. The record does not tell the
// tasks of a service apart. In a cluster without network policy, no node is asked.
func RefusedTo(ctx context.Context, c Cluster, t *store.Task) report.Denials {
	source := policy.Peer{Kind: policy.Service}
	c.Store().View(func(v *store.View) {
		if s := v.Service(t.ServiceID); s != nil && t.Status.ContainerStatus != nil && usesPolicy(v) {
			source.Name = s.Spec.Name
		}
	})
	if source.Name == "" {
		return report.Denials{}
	}
	ctx, cancel := context.WithTimeout(ctx, taskTimeout)
	defer cancel()
	var l denialList
	began := t.CreatedAt.Add(-clockSlack)
	gaps := ask(ctx, c, toAll(c, deniedPath+"?service="+url.QueryEscape(source.Name)), began, func(n *store.Node, r connections.Report) {
		r.Entries = slices.DeleteFunc(r.Entries, func(e connections.Entry) bool {
			return !e.Refused || e.From != source || e.Last.Before(began) || tasklife.Ended(t) && e.First.After(t.Status.Timestamp.Add(clockSlack))
		})
		l.add(n.Hostname(), r)
	})
	return l.result(gaps)
}

// usesPolicy also counts the rules of a version that is held or was rolled back.
func usesPolicy(v *store.View) bool {
	return len(netpolicy.Restricted(v)) > 0 || slices.ContainsFunc(v.Services(), func(s *store.Service) bool {
		return netpolicy.Spec(&s.Spec).Closed(v) || s.PreviousSpec != nil && netpolicy.Spec(s.PreviousSpec).Closed(v)
	})
}
