package attachments

import (
	"strings"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// ErrCannotFilter refuses a container whose policy would not be enforced.
var ErrCannotFilter = rpc.Errorf(errdefs.ErrFailedPrecondition,
	"network policy applies to the container or its networks, and this node cannot enforce it: upgrade its kernel")

// admitPolicy returns an error if the policy of a requested attachment would not be enforced.
func admitPolicy(v *store.View, t *store.Task, canFilter bool) error {
	if !canFilter && netpolicy.NewDemand(v).Needs(t) {
		return ErrCannotFilter
	}
	return nil
}

// refuseUnfiltered disconnects a container from all networks if its node cannot enforce its policy.
func refuseUnfiltered(v *store.View, t *store.Task, canFilter bool) (out []protocol.Refused) {
	if canFilter || !netpolicy.MustFilter(v, t) {
		return nil
	}
	for _, n := range t.Spec.Networks {
		out = append(out, protocol.Refused{TaskID: t.ID, Network: n.Target, Reason: ErrCannotFilter.Error()})
	}
	return out
}

// ruleSize returns the size of an attachment's labels on one network. Each rule counts like an alias.
func ruleSize(labels map[string]string) (size int) {
	for _, text := range labels {
		size += len(text) + len(strings.Fields(strings.ReplaceAll(text, ",", " ")))*protocol.AliasSize
	}
	return size
}

// withoutRules returns labels that allow nothing, in place of some that exceed a limit. To cut or drop those could allow more.
func withoutRules(labels map[string]string) map[string]string {
	if len(labels) == 0 {
		return nil
	}
	return map[string]string{label.AllowFrom: "none", label.AllowTo: "none"}
}
