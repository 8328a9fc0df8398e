package audit

import (
	"context"
	"net/url"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/policy"
)

// copyInterval is the most that a node takes with it when it is lost for good.
const copyInterval = time.Minute

// Copy adds what other nodes learn to a manager's record until ctx ends. Nodes are only asked while a service is in audit mode.
func Copy(ctx context.Context, own *connections.Recorder, c Cluster) {
	copied := map[string]time.Time{} // by the clock of each node
	for tick.Wait(ctx, copyInterval) {
		var questions []question
		var index uint64
		c.Store().View(func(v *store.View) {
			index = v.Index()
			for _, n := range witnesses(v) {
				questions = append(questions, question{n, learnedSince(copied[n.ID])})
			}
		})
		clear(copied) // a node that fails now is read in full next time
		ask(ctx, c, questions, time.Time{}, func(n *store.Node, r connections.Report) {
			merge(c, own, n, r)
			copied[n.ID] = r.Now
		})
		if len(questions) == 0 {
			_ = c.Store().Await(ctx, func(v *store.View) bool { return v.Index() != index }) // fails only when ctx ends
		}
	}
}

func learnedSince(t time.Time) string {
	return learnedPath + "?since=" + url.QueryEscape(t.Format(time.RFC3339Nano))
}

func inAudit(v *store.View, s *store.Service) bool {
	mode, _ := netpolicy.Service(s).Mode(v)
	return mode == netpolicy.Audit
}

// witnesses returns the nodes with tasks in audit mode, and the managers if there are such tasks.
func witnesses(v *store.View) (nodes []*store.Node) {
	hosts := map[string]bool{}
	for _, s := range v.Services() {
		if inAudit(v, s) {
			for t := range v.EachTaskOfService(s.ID) {
				hosts[t.NodeID] = true
			}
		}
	}
	for _, n := range v.Nodes() {
		if hosts[n.ID] || len(hosts) > 0 && n.ManagerStatus != nil {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// merge adds the entries that a node can know of, and returns the others. A worker could otherwise write the rules of any service.
func merge(c Cluster, own *connections.Recorder, n *store.Node, r connections.Report) (doubtful []connections.Entry) {
	credible, doubtful := verify(c, n, r)
	own.Merge(credible)
	return doubtful
}

// verify separates the entries that a node can know of from the others.
func verify(c Cluster, n *store.Node, r connections.Report) (credible, doubtful []connections.Entry) {
	c.Store().View(func(v *store.View) {
		hosted := map[policy.Peer]bool{}
		for t := range v.EachTaskOnNode(n.ID) {
			if s := v.Service(t.ServiceID); s != nil {
				hosted[policy.Peer{Kind: policy.Service, Name: s.Spec.Name}] = true
			}
		}
		for _, e := range r.Entries {
			if n.ManagerStatus != nil || (hosted[e.From] || hosted[e.To]) && possible(v, e.From, e.Folded) && possible(v, e.To, e.Folded) {
				credible = append(credible, e)
			} else {
				doubtful = append(doubtful, e)
			}
		}
	})
	return credible, doubtful
}

// possible reports whether a peer can be an end of an entry. Invented services and kinds would each get their own share of the record.
func possible(v *store.View, p policy.Peer, folded bool) bool {
	switch p.Kind {
	case policy.Service:
		return !p.Range.IsValid() && (folded && p.Name == "" || v.ServiceByName(p.Name) != nil)
	case policy.Container, policy.Device, policy.Name, policy.Range, policy.Node, policy.Outside, policy.Proxy:
		return true
	default:
		return false
	}
}
