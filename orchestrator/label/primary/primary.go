// Package primary implements the rules of the label mesh.primary, which sends all connections for a replicated database
// to its primary task.
//
// Each node runs the label's check on its own tasks (orchestrator/agent/primarycheck.go). The leader chooses one of the
// tasks that pass, and stores its ID in the service, so no revision of a network has two primaries. Nodes leave the
// other tasks out of their load balancers (meshd/plan), and close the connections to a former primary
// (meshd/dataplane). meshd never promotes a replica. The database must elect its primary itself.
package primary

import (
	"cmp"
	"hash/crc32"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// The values of label.Role.
const Primary, Replica = "primary", "replica"

// Used reports whether a service leads only to its primary. s may be nil.
func Used(s *store.Service) bool { return s != nil && s.Active().Labels[label.Primary] != "" }

// MaxElection is how long a database may need to agree on its primary. The lease in Patroni's sample lasts 30 s.
const MaxElection = 45 * time.Second

// Sum returns the protocol.PrimaryCheck.Check for a value of the label.
func Sum(value string) uint32 { return crc32.ChecksumIEEE([]byte(value)) }

// Checked reports whether a task has a result of the check that its service has now.
func Checked(s *store.Service, t *store.Task) bool {
	return t.Claim.Check == Sum(s.Active().Labels[label.Primary])
}

// Runs reports whether a task is a running replica on a node that can report its checks.
func Runs(v *store.View, t *store.Task) bool {
	n := v.Node(t.NodeID)
	return t.Status.State == swarm.TaskStateRunning && !t.Hook() && n != nil && n.Status.State != swarm.NodeStateDown
}

// MayClaim reports whether the last check of a task counts. On a node that lacks only its meshd, that of the present primary does.
func MayClaim(v *store.View, s *store.Service, t *store.Task) bool {
	unchecked := t.ID == s.Primary.Task && v.Node(t.NodeID).LacksOnlyDaemon() && (tasklife.Wanted(t) || tasklife.KeepsTraffic(t))
	return Runs(v, t) || unchecked && t.Status.State == swarm.TaskStateRunning
}

// Claimants returns the tasks that pass the check. The first gets the connections: the present primary, or else the one that has waited
// longest. A primary whose last checks have failed comes later, and last come those that are stopping or stranded.
func Claimants(v *store.View, s *store.Service) []*store.Task {
	all := slices.DeleteFunc(v.TasksOfService(s.ID), func(t *store.Task) bool {
		return !t.Claim.Passes || !MayClaim(v, s, t) || t.Claim.Failure != "" && t.ID != s.Primary.Task
	})
	rank := func(t *store.Task) (n int) {
		if !tasklife.Wanted(t) {
			n = 4
		}
		if t.Claim.Failure != "" {
			n += 2
		}
		if t.ID != s.Primary.Task {
			n++
		}
		return n
	}
	slices.SortFunc(all, func(a, b *store.Task) int {
		return cmp.Or(rank(a)-rank(b), a.UpdatedAt.Compare(b.UpdatedAt), cmp.Compare(a.ID, b.ID))
	})
	return all
}

// Lacking says why a service with running tasks has no primary that passes its present check, or returns "". s may be nil.
func Lacking(v *store.View, s *store.Service) string {
	if !Used(s) {
		return ""
	}
	why := ""
	for _, t := range v.TasksOfService(s.ID) {
		switch {
		case !tasklife.Wanted(t) || !Runs(v, t):
		case t.ID == s.Primary.Task && t.Claim.Failure == "" && Checked(s, t):
			return ""
		default:
			why = cmp.Or(t.Claim.Failure, why, "no result")
		}
	}
	if why == "" {
		return ""
	}
	return "no task passes the check in " + label.Primary + ": " + why
}

// Labels returns the labels of a task with its role, if it has one. s may be nil.
func Labels(s *store.Service, t *store.Task) map[string]string {
	if !Used(s) || t.Status.State != swarm.TaskStateRunning || t.Hook() || !tasklife.Wanted(t) {
		return t.Labels
	}
	out := map[string]string{label.Role: Replica}
	maps.Copy(out, t.Labels)
	if t.ID == s.Primary.Task {
		out[label.Role] = Primary
	} else if t.Claim.Failure != "" {
		out[label.RoleCheck] = t.Claim.Failure
	}
	return out
}
