package scheduler

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// Thousands of services may have long constraints of their own. Checking each of them on all nodes
// would keep the scheduler busy for minutes.
func TestConstraintsAreNotCheckedOnAllNodes(t *testing.T) {
	s, prop := storetest.New()
	var tasks []*store.Task
	storetest.Do(t, s, prop, func(tx *store.Tx) {
		for i := range 10 * maxScan {
			n := &store.Node{}
			n.ID = fmt.Sprintf("n%04d", i)
			n.Status.State, n.Spec.Availability = swarm.NodeStateReady, swarm.NodeAvailabilityActive
			tx.Create(n)
		}
		for i := range 2 * maxRuleIndexes {
			service := &store.Service{SpecVersion: 1}
			service.ID = fmt.Sprintf("s%02d", i)
			service.Spec.Name = service.ID
			spec := &store.Spec{ServiceID: service.ID, Number: 1}
			spec.Template.Placement = &swarm.Placement{Constraints: []string{fmt.Sprintf("node.id!=n%04d", i), "node.role!=x"}}
			task := pending(service.ID, 1)
			tx.Create(service)
			tx.Create(spec)
			tx.Create(task)
			tasks = append(tasks, task)
		}
	})
	l := New(Config{Store: s, Proposer: prop, Log: slog.New(slog.DiscardHandler)})
	s.View(l.Reset)
	seen := map[string]bool{}
	for i, r := range l.place(tasks, time.Now()) {
		if r.node == "" || r.node == fmt.Sprintf("n%04d", i) || seen[r.node] {
			t.Errorf("task %d: node %q, reason %q", i, r.node, r.reason)
		}
		seen[r.node] = true
	}
	if n := len(l.indexes.byRules); n > 0 {
		t.Errorf("the constraints of %d services were checked on all nodes", n)
	}
}

// A constraint that fails on one node is checked first on the other nodes.
func TestUnsatisfiedConstraintComesFirst(t *testing.T) {
	template := &swarm.TaskSpec{Placement: &swarm.Placement{Constraints: []string{"node.id!=a", "node.id!=b", "node.labels.zone==east", "node.id!=c"}}}
	req := requirementsOf(version{}, template, nil)
	n := &store.Node{}
	n.Status.State = swarm.NodeStateReady
	if req.fits(newNode(n)) {
		t.Fatal("a node without the label fits")
	}
	if got := req.rules.Constraints[0].String(); got != "node.labels.zone==east" {
		t.Errorf("the first constraint is %s", got)
	}
	if len(req.rules.Constraints) != 4 || req.rules.Constraints[2].String() != "node.id!=a" {
		t.Errorf("constraints are lost: %v", req.rules.Constraints)
	}
}
