// Package stopped reads and writes the labels that implement "compose stop" and "compose restart".
//
// A stopped service has zero replicas, and has label.Stopped with the value REPLICAS or REPLICAS,SECONDS. REPLICAS is
// the number of replicas to restore when the service starts again. SECONDS overrides the stop grace period of its
// tasks.
package stopped

import (
	"cmp"
	"fmt"
	"maps"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
)

// Is reports whether a service is stopped. Scaling it up by hand ends that.
func Is(s *swarm.ServiceSpec) bool {
	r := s.Mode.Replicated
	return s.Labels[label.Stopped] != "" && r != nil && r.Replicas != nil && *r.Replicas == 0
}

// Set stops a service that has replicas and labels. seconds may be nil.
func Set(s *swarm.ServiceSpec, seconds *int) {
	if s.Labels[label.Stopped] = fmt.Sprint(*s.Mode.Replicated.Replicas); seconds != nil {
		s.Labels[label.Stopped] += fmt.Sprint(",", *seconds)
	}
	s.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64)}
}

// Replicas returns the number of replicas that a replicated service has while it is not stopped.
func Replicas(s *swarm.ServiceSpec) uint64 {
	if !Is(s) {
		return *cmp.Or(cmp.Or(s.Mode.Replicated, &swarm.ReplicatedService{}).Replicas, new(uint64(1)))
	}
	text, _, _ := strings.Cut(s.Labels[label.Stopped], ",")
	n, _ := strconv.ParseUint(text, 10, 32) // an invalid number counts as one
	return max(n, 1)
}

// Clear gives a stopped service its replicas back.
func Clear(s *swarm.ServiceSpec) {
	if Is(s) {
		s.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(Replicas(s))}
	}
	delete(s.Labels, label.Stopped)
}

// Grace returns the seconds that the tasks have to stop, or nil if their own setting applies.
func Grace(labels map[string]string) *int {
	_, text, _ := strings.Cut(labels[label.Stopped], ",")
	if n, err := strconv.ParseUint(text, 10, 31); err == nil {
		return new(int(n))
	}
	return nil
}

// CopyLabels returns a copy of labels in which label.Stopped and label.Restarted are as in from, which may be nil.
func CopyLabels(labels, from map[string]string) map[string]string {
	labels = maps.Clone(labels)
	for _, key := range []string{label.Stopped, label.Restarted} {
		if delete(labels, key); labels != nil && from[key] != "" {
			labels[key] = from[key]
		}
	}
	return labels
}

// recreationStep divides ForceUpdate of a project's tasks. Its remainder counts restarts, after which a task has its predecessor's files.
const recreationStep = 1_000_000

// Recreations returns how often a value of ForceUpdate has asked for new containers.
func Recreations(forceUpdate uint64) uint64 { return forceUpdate / recreationStep }

// Recreate returns the next value of ForceUpdate that asks for new containers.
func Recreate(forceUpdate uint64) uint64 { return (Recreations(forceUpdate) + 1) * recreationStep }
