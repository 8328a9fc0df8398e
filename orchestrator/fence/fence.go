// Package fence uses leases to ensure that at most one task of a replica runs at a time. It applies to services with
// the label mesh.fence.
//
// A fenced task runs only while it has the lease of its replica. The leader grants each lease to one task at a time
// (leader.go), and the task's node renews it (orchestrator/agent/leases.go). If the renewals stop, a separate process
// on the node stops the container (package guard).
//
// The node measures the lease from the time at which it sent its last successful request. The leader measures it from
// the later time at which it answered, or from the start of its term. So their clocks only have to run at about the
// same rate.
//
// The store records which task has a lease, so that the next leader knows it. Renewals are not stored.
//
// A node's heartbeat cannot serve as the lease. Any manager accepts a heartbeat without a quorum, and it expires in
// less time than meshd needs to restart.
//
// # Limits
//
//   - If the engine hangs while it starts a container, and the lease expires meanwhile, the container can run for a
//     moment before it is killed.
//   - A node that is cut off when the label is added does not learn of it. No new task of the replica starts until that
//     node returns or is removed.
package fence

import (
	"fmt"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
)

// Times since the last renewal of a lease. Nodes and leaders of different versions must agree on KillAfter and Expiry.
const (
	// RenewAfter is when the node renews the lease.
	RenewAfter = 2 * time.Second
	// StopAfter is when the container gets its stop signal. Restarts of meshd and elections have to end before. From then on,
	// the lease cannot be renewed.
	StopAfter = 17 * time.Second
	// KillAfter is when the container is killed.
	KillAfter = 22 * time.Second
	// Expiry is when another task may get the lease. The margin is for a slow node.
	Expiry = 24 * time.Second
)

// Stopped is the error text of a task that has lost its lease.
const Stopped = "fenced: its node could not renew the lease with the managers"

// Requested reports whether the labels of a service ask for fencing.
func Requested(labels map[string]string) bool { return label.IsOn(labels[label.Fence]) }

// Check returns an error if label.Fence is on a job or on containers.
func Check(s *swarm.ServiceSpec) error {
	if Requested(s.Labels) && (s.Mode.ReplicatedJob != nil || s.Mode.GlobalJob != nil) {
		return fmt.Errorf("label %s requires a service in mode replicated or global", label.Fence)
	}
	if c := s.TaskTemplate.ContainerSpec; c != nil && c.Labels[label.Fence] != "" {
		return fmt.Errorf("label %s is for services, not containers: use --label, or deploy.labels in a stack file", label.Fence)
	}
	return nil
}
