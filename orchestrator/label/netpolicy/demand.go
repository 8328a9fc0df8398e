package netpolicy

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/overlay/policy"
)

// MustFilter reports whether a task would make or accept forbidden connections on a node that cannot enforce policy.
func MustFilter(v *store.View, t *store.Task) bool {
	s, found := Task(v, t)
	if !found || !filterable(t) {
		return false
	}
	return s.enforced(v) || len(Restricted(v)) > 0
}

// filterable reports whether a task is on networks of the cluster, or stands for one that may be.
func filterable(t *store.Task) bool {
	return t.Attached() || tasklife.In(t, tasklife.Standby) || len(t.NetworksAttachments) > 0
}

// Demand says which new tasks need a node that enforces policy. It is valid during one view.
type Demand struct {
	view       *store.View
	restricted bool
	// identifies caches usesIdentities by the ID of the network.
	identifies map[string]bool
}

// NewDemand returns the Demand of a view.
func NewDemand(v *store.View) *Demand {
	return &Demand{view: v, restricted: len(Restricted(v)) > 0, identifies: map[string]bool{}}
}

// Needs reports whether a new task or attachment needs a node that enforces policy.
//
// That includes one without a policy if rules on its networks name workloads. It may get the former address of such a workload, and
// only its own node is sure to know that.
func (d *Demand) Needs(t *store.Task) bool {
	s, found := Task(d.view, t)
	return found && filterable(t) && (d.restricted || s.Closed(d.view) || slices.ContainsFunc(s.Networks, d.usesIdentities))
}

// usesIdentities reports whether a task on a network has an enforced rule for a service, a stack or a container.
func (d *Demand) usesIdentities(on swarm.NetworkAttachmentConfig) bool {
	n := network(d.view, on.Target)
	if n == nil || n.Spec.Ingress {
		return false
	}
	if uses, cached := d.identifies[n.ID]; cached {
		return uses
	}
	d.identifies[n.ID] = false
	seen := map[string]bool{}
	for t := range d.view.EachTaskOnNetwork(n.ID) {
		replica := !t.Hook() && !t.Attached()
		if tasklife.Ended(t) || replica && seen[t.ServiceID] {
			continue
		}
		seen[t.ServiceID] = replica
		if s, _ := Task(d.view, t); namesWorkloads(s.Policy(d.view)) {
			d.identifies[n.ID] = true
			break
		}
	}
	return d.identifies[n.ID]
}

func namesWorkloads(p policy.Policy) bool {
	return !p.Audit && slices.ContainsFunc(slices.Concat(p.From.Rules, p.To.Rules), func(r policy.Rule) bool {
		return r.Peer.Kind.Named()
	})
}
