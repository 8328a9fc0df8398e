package audit

import (
	"context"
	"net/url"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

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
// tasks of a service apart. In a cluster without network policy, at most the task's node is asked.
func RefusedTo(ctx context.Context, c Cluster, t *store.Task) report.Denials {
	source := policy.Peer{Kind: policy.Service}
	var everywhere bool
	c.Store().View(func(v *store.View) {
		s := v.Service(t.ServiceID)
		if s == nil || t.Status.ContainerStatus == nil {
			return
		}
		everywhere = usesPolicy(v)
		if everywhere || netpolicy.RestrictsMetadata(v) {
			source.Name = s.Spec.Name
		}
	})
	if source.Name == "" {
		return report.Denials{}
	}
	questions := slices.DeleteFunc(toAll(c, deniedPath+"?service="+url.QueryEscape(source.Name)), func(q question) bool {
		return !everywhere && (q.node.ID != t.NodeID || q.node.Status.State != swarm.NodeStateReady)
	})
	ctx, cancel := context.WithTimeout(ctx, taskTimeout)
	defer cancel()
	var l denialList
	began := t.CreatedAt.Add(-clockSlack)
	gaps := ask(ctx, c, questions, began, func(n *store.Node, r connections.Report) {
		r.Entries = slices.DeleteFunc(r.Entries, func(e connections.Entry) bool {
			return !e.Refused || e.From != source || e.Last.Before(began) || tasklife.Ended(t) && e.First.After(t.Status.Timestamp.Add(clockSlack))
		})
		l.add(n.Hostname(), r)
	})
	return withLabels(c, l.result(gaps))
}

// usesPolicy also counts the rules of a version that is held or was rolled back.
func usesPolicy(v *store.View) bool {
	return len(netpolicy.Restricted(v)) > 0 || slices.ContainsFunc(v.Services(), func(s *store.Service) bool {
		return netpolicy.Spec(&s.Spec).Closed(v) || s.PreviousSpec != nil && netpolicy.Spec(s.PreviousSpec).Closed(v)
	})
}
