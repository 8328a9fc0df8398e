package observe

import (
	"net/netip"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/meshd/observe/metric"
	"github.com/meshd/meshd/overlay/policy"
)

// Policy is network policy: the rules of enforce.Enforcer, and the names of lookups.Table.
type Policy interface {
	// Index returns the state in the kernel. Err returns why that is not the newest one.
	Index() *policy.Index
	Err() error
	// Names, Addrs and Allows know the outside names of containers. client is a container's address on the ingress network.
	Names(w *policy.Workload, addr netip.Addr) []string
	Addrs(client netip.Addr, name string) []netip.Addr
	Allows(client netip.Addr, name string) (allowed, limited bool)
}

// MaxRefusals is the maximum number of refused connections in an Activity. They are from the last refusalAge.
const MaxRefusals, refusalAge = 200, 10 * time.Minute

func (o *Observer) recentRefusals() []connections.Entry {
	r := o.Record.Denied("")
	recent := slices.DeleteFunc(r.Entries, func(e connections.Entry) bool { return !e.Refused || r.Now.Sub(e.Last) > refusalAge })
	return recent[:min(len(recent), MaxRefusals)]
}

// unenforced returns a difference if the kernel has not taken the newest rules.
func (o *Observer) unenforced() []Difference {
	if err := o.Policy.Err(); err != nil {
		return []Difference{{Part: "node", Kind: "policy", What: "network policy", Want: "in force", Have: err.Error()}}
	}
	return nil
}

// policyDescs describes the metrics about network policy.
type policyDescs struct{ denied, lost, failing *metric.Desc }

func newPolicyDescs() policyDescs {
	return policyDescs{
		denied: metric.Counter("policy_denied_total",
			"Connections and DNS queries that no rule allows. Audited ones have passed.", "from", "to", "verdict"),
		lost:    metric.Counter("policy_unrecorded_total", "Refused or audited connections for which the record had no room."),
		failing: metric.Gauge("policy_failing", "1 if this node cannot apply the newest rules."),
	}
}

func (d policyDescs) collect(s metric.Sink, o *Observer) {
	counters := o.Record.Counters()
	for series, n := range counters.Denied {
		s.Count(d.denied, n, series.From, series.To, connections.VerdictText(series.Refused))
	}
	s.Count(d.lost, counters.Lost)
	s.Value(d.failing, metric.Bool(o.unenforced() != nil))
}
