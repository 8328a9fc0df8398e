package nodes

// This file has what a peer of release 0.7 still needs. Release 0.9 deletes it.

import (
	"slices"
	"strings"

	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// previousRelease is the release from which a rolling upgrade works.
const previousRelease = "0.7"

// obeyUserChain makes a node of 0.7 obey DOCKER-USER from its next start, without a flag.
const obeyUserChain = `"touch /var/lib/meshd/docker-user"`

// removedFlags finds the flags that this release does not know.
func removedFlags(s survey) (found []string) {
	for _, n := range s.nodes {
		const where = " from MESHD_FLAGS in /etc/default/meshd"
		if slices.Contains(n.flags, "docker-user") {
			found = append(found, "node "+n.name+": remove --docker-user"+where+", and run "+obeyUserChain+", which has the same effect")
		}
		if slices.Contains(n.flags, "load-balancer") {
			found = append(found, "node "+n.name+": remove --load-balancer"+where+
				"; for socket or packet, write --balancer ebpf-socket or --balancer ebpf-packet")
		}
	}
	return found
}

// hasClusterProblem reports whether a check has found a problem of the whole cluster. The API of 0.7 shows the defaults of a cluster only
// in this way. The reason is not compared, because a more urgent problem of the same check hides it.
func (s survey) hasClusterProblem(check string) bool {
	return slices.ContainsFunc(s.problems, func(p report.OpenProblem) bool {
		return p.Subject.Kind == string(store.KindCluster) && p.Check == check
	})
}

// unpinnedVolumes finds the services whose tasks will wait for the node with their volumes. Those of Compose projects already do.
func unpinnedVolumes(s survey) []string {
	if s.labels[label.Volume] != "" || !s.hasClusterProblem("volumes") { // volumes_left_behind
		return nil
	}
	var names []string
	for _, service := range s.services {
		spec, value := service.Spec, service.Spec.Labels[label.Volume]
		decided := value == volumes.Pinned || value == volumes.Anywhere || label.InProject(spec.TaskTemplate.ContainerSpec)
		if !decided && len(volumes.Owned(spec.Mode, &spec.TaskTemplate)) > 0 {
			names = append(names, spec.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return []string{"tasks of " + strings.Join(names, ", ") + " will wait for the node with their volumes, instead of starting elsewhere " +
		`with empty ones; give caches the label mesh.volume=anywhere, and then run "meshctl swarm update --volumes pinned"`}
}

// unlimitedLogs finds a cluster that has not chosen a log limit.
func unlimitedLogs(s survey) []string {
	if s.labels[label.LogLimit] != "" || !s.hasClusterProblem("logs") { // logs_unlimited
		return nil
	}
	return []string{"new tasks will keep only the last " + label.DefaultLogLimit +
		" of their logs, unless their service or engine sets a limit; " +
		`choose a size with "meshctl swarm update --log-limit ` + label.DefaultLogLimit + `", or keep everything with "--log-limit off"`}
}

// ignoredUserChains finds the nodes on which rules in DOCKER-USER will begin to decide about published ports.
func ignoredUserChains(s survey) (found []string) {
	for _, n := range s.nodes {
		ignores := false
		for _, chain := range n.dataPlane.UserChains {
			ignores = ignores || !chain.Called
		}
		switch {
		case slices.Contains(n.flags, "keep-firewall"), slices.Contains(n.flags, "bypass-firewall"): // it goes on ignoring them
		case n.dataPlane.Error != "":
			found = append(found, "node "+n.name+" may have rules in DOCKER-USER that it ignores and will obey; try again when it reports them: "+
				n.dataPlane.Error)
		case ignores:
			found = append(found, "node "+n.name+" ignores its rules in DOCKER-USER and will obey them, which can close published ports; "+
				`check them with "iptables -S DOCKER-USER" and ip6tables, and then apply them with `+obeyUserChain+" and a restart of meshd")
		}
	}
	return found
}
