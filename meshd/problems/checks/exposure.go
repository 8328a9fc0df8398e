package checks

import (
	"fmt"
	"slices"
	"strings"

	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
)

// checkOldPorts lists the ports that an upgrade has left open in the firewalls of nodes.
func checkOldPorts(q *check.Case) {
	const namedNodes, namedPorts = 5, 30
	q.Reads(store.KindCluster)
	if q.Cluster().Spec.Labels[label.OldPorts] != "" {
		return
	}
	q.Reads(store.KindConditions)
	var nodes, ports []string
	for _, reported := range q.AllConditions() {
		for _, is := range reported.List {
			if n := q.Node(reported.NodeID); n != nil && is.Type == store.OldPortsOpen {
				nodes, ports = append(nodes, check.OfNode(n).Name), append(ports, strings.Split(is.Name, ", ")...)
			}
		}
	}
	if len(nodes) == 0 {
		return
	}
	slices.Sort(nodes)
	ports = slices.Compact(slices.Sorted(slices.Values(ports)))
	for _, s := range q.Services() {
		for _, own := range publish.Among(s.OldPorts, s.PossiblePorts()) {
			if i := slices.Index(ports, own.Published()); i >= 0 {
				ports[i] += " of " + s.Spec.Name
			}
		}
	}
	q.Warn(check.OfCluster(), "firewall", catalog.OldPortsOpen,
		fmt.Sprintf("ports that were published before the upgrade still pass the firewall of %s without a rule: %s",
			phrase.Some(nodes, namedNodes), phrase.Some(ports, namedPorts)),
		"add rules for those that must stay open, and run `meshctl swarm update --old-ports close`. "+
			"Or confirm them all with `meshctl swarm update --old-ports keep`")
}

// checkMetadata asks the owner of an upgraded cluster to decide about the metadata services.
func checkMetadata(q *check.Case) {
	q.Reads(store.KindCluster)
	if q.Cluster().ClosedByDefault && q.Cluster().Metadata() == "" {
		q.Warn(check.OfCluster(), "metadata", catalog.MetadataOpen, "all tasks can reach the cloud's metadata service, and so its credentials",
			"give the services that use an instance role the label "+label.AllowTo+"=any,169.254.169.254, "+
				"and run `meshctl swarm update --metadata restricted`")
	}
}

// conditionOfSocket returns the finding for a write that a read-only socket has refused, or zero if the mount is writable by now.
func conditionOfSocket(s *store.Service) (f check.Finding) {
	if placement.ReadsSocket(s.Spec.TaskTemplate.ContainerSpec) {
		f.Subject, f.Check, f.Severity = check.OfService(s), "socket", store.SeverityWarning
		f.Cause = "service " + s.Spec.Name + " mounts Docker's socket read-only, which has refused a request"
		f.Advice = "if the service may control the whole cluster, remove :ro from that mount"
	}
	return f
}
