package meshd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"path"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/agenttest"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// watchLives fails the test if a task in the store ever returns to an earlier state.
func watchLives(ctx context.Context, t testing.TB, s *store.Store) error {
	w := s.Watch(nil)
	defer func() { w.Close() }()
	for {
		select {
		case <-ctx.Done():
			return nil
		case c, ok := <-w.C:
			if !ok {
				w = s.Watch(nil)
				continue
			}
			for _, e := range c.Events {
				old, _ := e.Old.(*store.Task)
				next, _ := e.New.(*store.Task)
				if old == nil || next == nil {
					continue
				}
				if tasklife.Before(next.Status.State, old.Status.State) || tasklife.Before(next.DesiredState, old.DesiredState) {
					t.Errorf("task %s goes back from %s (desired %s) to %s (desired %s) at index %d",
						next.ID, old.Status.State, old.DesiredState, next.Status.State, next.DesiredState, c.Index)
				}
			}
		}
	}
}

// holds checks invariants that the store of each manager must satisfy at any time.
func holds(v *store.View) error {
	var problems []error
	problem := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }
	owners := map[string]string{}
	own := func(owner, format string, args ...any) {
		what := fmt.Sprintf(format, args...)
		if other := owners[what]; other != "" {
			problem("%s and %s both have %s", other, owner, what)
		}
		owners[what] = owner
	}
	for _, s := range v.Services() {
		for _, vip := range s.Endpoint.VirtualIPs {
			own(s.ID, "%s of network %s", vip.Addr.Addr(), vip.NetworkID)
		}
		for _, p := range s.Endpoint.Ports {
			if p.PublishMode != swarm.PortConfigPublishModeHost {
				own(s.ID, "ingress port %d/%s", p.PublishedPort, p.Protocol)
			}
		}
	}
	for _, s := range v.Services() {
		problems = append(problems, dangling(v, &s.Spec))
	}
	subnets := map[string]netip.Prefix{}
	for _, n := range v.Networks() {
		if n.IPAMOptions == nil {
			continue
		}
		for _, c := range n.IPAMOptions.Configs {
			for other, p := range subnets {
				if p.Overlaps(c.Subnet) {
					problem("networks %s and %s overlap in %s", n.ID, other, p)
				}
			}
			subnets[n.ID] = c.Subnet
		}
	}
	for _, t := range v.Tasks() {
		if tasklife.Ended(t) {
			continue
		}
		for _, a := range t.NetworksAttachments {
			for _, p := range a.Addresses {
				own(t.ID, "%s of network %s", p.Addr(), a.Network.ID)
			}
		}
		if old := v.Task(t.Replaces); tasklife.Wanted(t) && (old == nil || !tasklife.Wanted(old)) && !startsFirst(v.Service(t.ServiceID)) {
			own(t.ID, "slot %s of service %s in version %d, run %v", agent.Slot(t.Task), t.ServiceID, t.SpecVersion, t.JobIteration)
		}
		if v.Spec(t.ServiceID, t.SpecVersion) == nil {
			problem("the template of task %s (service %s, version %d) is missing", t.ID, t.ServiceID, t.SpecVersion)
		}
	}
	return errors.Join(problems...)
}

// dangling returns an error if a spec refers to an object that does not exist.
func dangling(v *store.View, s *swarm.ServiceSpec) error {
	var missing []string
	for _, r := range s.TaskTemplate.ContainerSpec.Secrets {
		if v.Secret(r.SecretID) == nil {
			missing = append(missing, "secret "+r.SecretName)
		}
	}
	for _, r := range s.TaskTemplate.ContainerSpec.Configs {
		if v.Config(r.ConfigID) == nil {
			missing = append(missing, "config "+r.ConfigName)
		}
	}
	for _, a := range s.TaskTemplate.Networks {
		if store.IsID(a.Target) && v.Network(a.Target) == nil {
			missing = append(missing, "network "+a.Target)
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("service %s refers to the missing %v", s.Name, missing)
	}
	return nil
}

// startsFirst reports whether the service starts new tasks first. Its task on a drained node keeps running until its successor runs.
func startsFirst(s *store.Service) bool {
	return s != nil && s.Spec.UpdateConfig != nil && s.Spec.UpdateConfig.Order == swarm.UpdateOrderStartFirst
}

// check checks the invariants in the store of each running manager.
func (s *simulation) check() {
	s.Helper()
	for _, n := range s.nodes {
		if m := n.control(); m != nil {
			var err error
			m.Store().View(func(v *store.View) { err = holds(v) })
			if err != nil {
				s.Errorf("store of %s: %v", n.name, err)
			}
		}
	}
}

// checkHomes fails the test if a task serves with a volume that another has served with on another node.
func (u *user) checkHomes() {
	u.Helper()
	for _, m := range u.live() {
		m.Store().View(func(v *store.View) {
			for t := range v.EachTask() {
				if t.Slot == 0 || !tasklife.Wanted(t) || t.Status.State != swarm.TaskStateRunning || v.Service(t.ServiceID) == nil {
					continue
				}
				for _, name := range agenttest.Writable(agent.Task{Assignment: protocol.Assignment{Task: v.JoinTask(t)}}) {
					if home := u.homes[name]; home != "" && home != t.NodeID && !path.IsAbs(name) {
						u.Errorf("task %s runs on node %s, but volume %s is on node %s", t.ID, t.NodeID, name, home)
					}
					u.homes[name] = t.NodeID
				}
			}
		})
	}
}

// settled returns an error if the cluster is not in the desired state yet.
func (s *simulation) settled(v *store.View) error {
	wanted := map[string]bool{} // tasks
	var problems []error
	for _, service := range v.Services() {
		slots, nodes := map[string]bool{}, map[string]int{}
		for _, t := range v.TasksOfService(service.ID) {
			if tasklife.Wanted(t) && t.Status.State == swarm.TaskStateRunning {
				slots[agent.Slot(t.Task)], wanted[t.ID] = true, true
				nodes[t.NodeID]++
			}
		}
		want := len(v.Nodes())
		if r := service.Spec.Mode.Replicated; r != nil {
			want = int(*r.Replicas)
		}
		if u := service.UpdateStatus; u != nil && (u.State == swarm.UpdateStateUpdating || u.State == swarm.UpdateStateRollbackStarted) {
			problems = append(problems, fmt.Errorf("service %s: %s", service.Spec.Name, u.State))
		}
		if len(slots) != want {
			problems = append(problems, fmt.Errorf("service %s: %d slots run, want %d", service.Spec.Name, len(slots), want))
		}
		if most := (want + len(v.Nodes()) - 1) / len(v.Nodes()); service.Spec.Labels[label.Rebalance] != "" {
			for id, n := range nodes {
				if n > most {
					problems = append(problems, fmt.Errorf("service %s: node %s has %d tasks, %d would do", service.Spec.Name, id, n, most))
				}
			}
		}
	}
	for _, t := range v.Tasks() {
		if v.Service(t.ServiceID) == nil {
			problems = append(problems, fmt.Errorf("task %s of a removed service is left: %s, desired %s", t.ID, t.Status.State, t.DesiredState))
		}
	}
	alive := 0
	for _, n := range s.nodes {
		for _, t := range n.engine.alive() {
			alive++
			if !wanted[t.Task.ID] {
				problems = append(problems, fmt.Errorf("%s runs task %s, which is not desired", n.name, t.Task.ID))
			}
		}
	}
	if alive != len(wanted) {
		problems = append(problems, fmt.Errorf("%d containers run, want %d", alive, len(wanted)))
	}
	return errors.Join(problems...)
}

// describe lists services and their tasks, to find out why a run failed.
func describe(v *store.View) string {
	var b bytes.Buffer
	fmt.Fprintf(&b, "index %d\n", v.Index())
	for _, s := range v.Services() {
		mode, _ := json.Marshal(s.Spec.Mode)
		update, _ := json.Marshal(s.Spec.UpdateConfig)
		status, _ := json.Marshal(s.UpdateStatus)
		fmt.Fprintf(&b, "%s %s version %d (update to %d) %s %s %s\n", s.ID, s.Spec.Name, s.SpecVersion, s.UpdateVersion, mode, update, status)
		for _, t := range v.TasksOfService(s.ID) {
			fmt.Fprintf(&b, "   %s slot %s version %d on %s: %s, desired %s, created %s, %s %s\n", t.ID, agent.Slot(t.Task), t.SpecVersion, t.NodeID,
				t.Status.State, t.DesiredState, t.CreatedAt.Format(time.TimeOnly), t.Status.Message, t.Status.Err)
		}
	}
	return b.String()
}

// same compares the replicas of all managers at the same index, byte by byte.
func (s *simulation) same() {
	s.Helper()
	for range 100 {
		replicas, indexes := map[string]bool{}, map[uint64]bool{}
		for _, m := range s.live() {
			s.must(m.Barrier(s.ctx()))
			var b bytes.Buffer
			s.must(m.Store().Snapshot()(&b))
			replicas[b.String()] = true
			var header struct{ Index uint64 }
			s.must(json.NewDecoder(&b).Decode(&header))
			indexes[header.Index] = true
		}
		if len(indexes) == 1 {
			if len(replicas) != 1 {
				s.Errorf("replicas differ at one index: %v", indexes)
			}
			return
		}
		<-time.After(100 * time.Millisecond)
	}
	s.Error("the managers never had the same index")
}
