package preview

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/routing/traefik"
	"github.com/meshd/meshd/orchestrator/deploy/rotation"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// simulationTime limits the work for one plan.
const simulationTime = 20 * time.Second

// Plan is Compare with the consequences: for other services, and for tasks. It changes after. The simulation has all objects, and the
// result only those in the scope of the stores.
func Plan(ctx context.Context, before, after *store.Store) (p report.Plan, _ error) {
	all := after.Whole()
	if err := settle(ctx, all, rotation.NewLoop(all, all.Local(), quiet), traefik.NewLoop(all, all.Local(), quiet)); err != nil {
		return p, err
	}
	var ids []string // of the services in p.Objects, which come last
	both(before, after, func(s states) {
		p.Objects = s.objects()
		for _, o := range p.Objects {
			if o.Kind == string(store.KindService) {
				ids = append(ids, cmp.Or(s.after.ServiceByName(o.Name), s.before.ServiceByName(o.Name)).ID)
			}
		}
	})
	ctx, cancel := context.WithTimeout(ctx, simulationTime)
	defer cancel()
	if err := simulate(ctx, all, ids); errors.Is(err, context.DeadlineExceeded) {
		p.Warnings = append(p.Warnings, fmt.Sprintf("the lists of tasks are incomplete, because their simulation was stopped after %v", simulationTime))
	} else if err != nil {
		return p, err
	}
	both(before.Whole(), all, func(s states) {
		for i, id := range ids {
			s.tasks(&p.Objects[len(p.Objects)-len(ids)+i], id)
		}
	})
	p.Objects = slices.DeleteFunc(p.Objects, silent)
	return p, nil
}

// slot identifies a replica by its number, or by its node if the service is global.
func slot(t *store.Task) string {
	if t.Slot == 0 {
		return t.NodeID
	}
	return fmt.Sprint(t.Slot)
}

// tasks adds what the simulation has done to the tasks of a service.
func (s states) tasks(p *report.ObjectPlan, id string) {
	started, wanted := map[string]bool{}, false
	p.Unplaced = map[string]int{}
	for t := range s.after.EachTaskOfService(id) {
		wanted = wanted || tasklife.Wanted(t)
		switch old := s.before.Task(t.ID); {
		case !tasklife.Wanted(t) && t.Status.State != swarm.TaskStateComplete:
		case t.Why().Has(reasons.AwaitsVolume):
			started[slot(t)] = true
		case !tasklife.Placed(t):
			p.Unplaced[cmp.Or(t.Status.Err, "it waits for an address or a port")]++
		case old == nil || !tasklife.Placed(old):
			started[slot(t)] = true
		}
	}
	p.Notes = append(p.Notes, s.volumeNotes(p.Name)...)
	if next := s.after.Service(id); next != nil && next.Spec.Mode.Global != nil && next.Hold == nil && !wanted {
		p.Notes = append(p.Notes, "cannot be placed: no node qualifies")
	}
	old := slices.DeleteFunc(s.before.TasksOfService(id), func(t *store.Task) bool {
		return !tasklife.Wanted(t) || !tasklife.Placed(t) || tasklife.Ended(t) || t.Hook()
	})
	slices.SortFunc(old, func(a, b *store.Task) int { return cmp.Or(a.Slot-b.Slot, cmp.Compare(s.where(a), s.where(b))) })
	for _, t := range old {
		switch name, now := p.Name+s.where(t), s.after.Task(t.ID); {
		case started[slot(t)]:
			p.Replaced = append(p.Replaced, name)
			delete(started, slot(t))
		case tasklife.Before(swarm.TaskStateComplete, now.DesiredState):
			p.Stopped = append(p.Stopped, name)
		case now.SpecVersion != t.SpecVersion:
			p.Reloaded = append(p.Reloaded, name)
		}
	}
	p.Started = len(started)
}

// volumeNotes names the volumes that the tasks of a service have to wait for. The simulation copies none.
func (s states) volumeNotes(service string) (notes []string) {
	if next := s.after.ServiceByName(service); next == nil || !volumes.Has(next) {
		return nil
	}
	for _, c := range s.after.Volumes() {
		if !slices.Contains(c.Services, service) {
			continue
		}
		switch op := volumes.OpOn(s.before, c.Name, c.NodeID); {
		case volumes.Relocates(op) && s.after.VolumeOp(op.ID).Cancel == "":
			notes = append(notes, fmt.Sprintf("waits for the %s of volume %s", op.Action, c.Name))
		case volumes.Leaving(s.after, c) != "":
			notes = append(notes, fmt.Sprintf("waits until volume %s has moved away from node %s", c.Name, c.Hostname))
		}
	}
	return notes
}

// where returns what follows the service in the name of a task, such as ".2 on node1".
func (s states) where(t *store.Task) (text string) {
	if t.Slot > 0 {
		text = "." + slot(t)
	}
	if n := s.before.Node(t.NodeID); n != nil {
		text += " on " + n.Hostname()
	}
	return text
}
