package scheduler

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/protocol/feature"
	"github.com/meshd/meshd/orchestrator/store"
)

// need is a feature that tasks need of their node. what names the cause in messages.
type need struct {
	what    string
	feature feature.Feature
}

// The needs that do not follow from a label.
var (
	needMulticast     = need{protocol.OptionMulticast, feature.Routing}
	needLocalNetworks = need{"node-local networks", feature.LocalNetworks}
	needPolicy        = need{"network policy", feature.NetworkPolicy}
)

// needsOf returns the needs of a version. A node is reported under the first one that it lacks.
func (l *Loop) needsOf(v version, template *swarm.TaskSpec) (out []need) {
	for _, want := range []need{needMulticast, needLocalNetworks} {
		if slices.ContainsFunc(template.Networks, func(n swarm.NetworkAttachmentConfig) bool { return l.networkNeeds[n.Target] == want }) {
			out = append(out, want)
		}
	}
	if l.underPolicy[v] {
		out = append(out, needPolicy)
	}
	if placement.Viewer(template.ContainerSpec) {
		out = append(out, need{label.API, feature.ViewerTasks})
	}
	for _, used := range l.labels[v.service] {
		out = append(out, need{used.Name, used.Needs})
	}
	return out
}

func hasFeatures(n *node, req *requirements) bool { return req.firstUnsupported(n) < 0 }

func (req *requirements) firstUnsupported(n *node) int {
	return slices.IndexFunc(req.needs, func(want need) bool { return !n.Supports(want.feature) })
}

// explainFeatures says how many of the nodes lack each feature.
func explainFeatures(failed []*node, req *requirements) string {
	counts := map[int]int{}
	for _, n := range failed {
		counts[req.firstUnsupported(n)]++
	}
	var reasons []string
	for i, want := range req.needs {
		by := "the meshd version"
		if want == needPolicy {
			by += " or the kernel"
		}
		if counts[i] > 0 {
			reasons = append(reasons, want.what+" not supported by "+by+" on "+nodes(counts[i]))
		}
	}
	return strings.Join(reasons, "; ")
}

// verdict describes a single node that lacks the feature.
func (n need) verdict() string {
	switch n {
	case needPolicy:
		return "its meshd version or its kernel cannot enforce the network policy of the task or its networks"
	case needMulticast:
		return "its meshd version does not support multicast"
	}
	return "its meshd version does not support " + n.what
}

func (l *Loop) observeNetwork(n *store.Network) {
	if n.NodeLocal() {
		l.networkNeeds[n.ID] = needLocalNetworks
	} else if d := n.Spec.DriverConfiguration; d != nil && protocol.HasMulticast(d.Options) {
		l.networkNeeds[n.ID] = needMulticast
	}
}

// observeLabels counts the labels of both versions while one is held, because its hooks already run.
func (l *Loop) observeLabels(s *store.Service) {
	if used := label.Needing(s.Spec.Labels, s.Active().Labels); !slices.Equal(used, l.labels[s.ID]) {
		l.labels[s.ID], l.retryUnschedulable = used, true
	}
}

// notePolicies records which of the tasks need a node that enforces network policy. That is skipped if all nodes do.
func (l *Loop) notePolicies(v *store.View, tasks ...*store.Task) {
	if l.allEnforcePolicy() {
		clear(l.underPolicy)
		return
	}
	demand := netpolicy.NewDemand(v)
	for _, t := range tasks {
		delete(l.underPolicy, versionOf(t))
	}
	for _, t := range tasks {
		if demand.Needs(t) {
			l.underPolicy[versionOf(t)] = true
		}
	}
}

func (l *Loop) allEnforcePolicy() bool {
	for _, n := range l.nodes {
		if !n.Supports(feature.NetworkPolicy) {
			return false
		}
	}
	return true
}

// retryUnderPolicy retries waiting tasks after a change that may have lifted a policy.
func (l *Loop) retryUnderPolicy() {
	l.retryUnschedulable = l.retryUnschedulable || len(l.underPolicy) > 0
}
