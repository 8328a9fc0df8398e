package audit

import (
	"context"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/store"
)

// maxDenials limits the list for a whole cluster.
const maxDenials = 5 * connections.MaxDenied

// denialList keeps the latest entries of several reports.
type denialList struct {
	rows      []report.Denial
	truncated bool
}

// Denied returns what all nodes have denied from and to a service, or to all if service is empty.
func Denied(ctx context.Context, c Cluster, service string) report.Denials {
	var l denialList
	questions := toAll(c, deniedPath+"?service="+url.QueryEscape(service))
	gaps := ask(ctx, c, questions, time.Now().Add(-connections.DeniedAge), func(n *store.Node, r connections.Report) { l.add(n.Hostname(), r) })
	return withLabels(c, l.result(gaps))
}

// withLabels tells how services get to the metadata services that were refused to them.
func withLabels(c Cluster, all report.Denials) report.Denials {
	c.Store().View(func(v *store.View) {
		for i, d := range all.Denials {
			to, err := netip.ParseAddr(d.To)
			if s := v.ServiceByName(d.From); s != nil && err == nil && d.Reason == string(connections.ByMetadata) {
				all.Denials[i].Reason += "; allow it with the label " + label.AllowTo + "=" + netpolicy.Service(s).Policy(v).To.With(to)
			}
		}
	})
	return all
}

// DeniedHere is like Denied for a worker, which has only its own report.
func DeniedHere(r connections.Report) report.Denials {
	const node = "this node"
	var l denialList
	l.add(node, r)
	return l.result(append(missed(node, r, time.Now().Add(-connections.DeniedAge)), "this node is not a manager, so it only shows its own record"))
}

func (l *denialList) add(node string, r connections.Report) {
	for _, e := range r.Entries[:min(len(r.Entries), connections.MaxDenied)] {
		l.rows = append(l.rows, report.Denial{
			Node: node, From: connections.PeerText(e.From), To: connections.PeerText(e.To), Port: e.PortText(),
			Verdict: connections.VerdictText(e.Refused), Reason: string(e.Reason), Count: e.Count, First: e.First, Last: e.Last,
		})
	}
	l.truncated = l.truncated || r.Truncated || len(l.rows) > maxDenials
	if len(l.rows) > 2*maxDenials {
		l.trim()
	}
}

func (l *denialList) trim() {
	slices.SortFunc(l.rows, func(a, b report.Denial) int { return a.Last.Compare(b.Last) })
	l.rows = slices.Delete(l.rows, 0, max(0, len(l.rows)-maxDenials))
}

func (l *denialList) result(gaps []string) report.Denials {
	l.trim()
	if l.truncated {
		gaps = append(gaps, "only the latest entries are shown")
	}
	return report.Denials{Denials: l.rows, Gaps: gaps}
}
