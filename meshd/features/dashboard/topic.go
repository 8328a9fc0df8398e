package dashboard

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Topic selects the objects that a client follows: the tasks of a service or of a node, or everything but tasks if both are empty.
type Topic struct{ Service, Node string }

// maxTasks limits the tasks in a client's initial state. Ended tasks are dropped first, starting with the oldest. A browser needs
// about a kilobyte per task.
const maxTasks = 20_000

// keys returns the keys of all objects of a topic.
func (t Topic) keys(from *store.Store) (out []string) {
	var tasks []*store.Task
	from.View(func(v *store.View) {
		switch {
		case t.Service != "":
			tasks = slices.Collect(v.EachTaskOfService(t.Service))
		case t.Node != "":
			tasks = slices.Collect(v.EachTaskOnNode(t.Node))
		default:
			out = append(clusterKeys(v), allProblems)
		}
	})
	if len(tasks) > maxTasks {
		slices.SortFunc(tasks, func(a, b *store.Task) int {
			if tasklife.Ended(a) == tasklife.Ended(b) {
				return b.CreatedAt.Compare(a.CreatedAt)
			}
			if tasklife.Ended(a) {
				return 1
			}
			return -1
		})
		tasks = tasks[:maxTasks]
	}
	return appendKeys(out, kindTask, tasks)
}

func clusterKeys(v *store.View) []string {
	out := []string{kindCluster}
	out = appendKeys(out, kindNode, v.Nodes())
	out = appendKeys(out, kindService, v.Services())
	out = appendKeys(out, kindNetwork, v.Networks())
	out = appendKeys(out, kindAddress, v.Addresses())
	out = appendKeys(out, kindSecret, v.Secrets())
	return appendKeys(out, kindConfig, v.Configs())
}

func appendKeys[T store.Object](out []string, kind string, all []T) []string {
	for _, o := range all {
		out = append(out, key(kind, o.Key()))
	}
	return out
}

// keySet is a set of keys.
type keySet map[string]struct{}

func (s keySet) add(keys ...string) {
	for _, k := range keys {
		s[k] = struct{}{}
	}
}

// changed adds the keys of the objects that an event affects to now, or to later if they are expensive to compute and not urgent.
func (t Topic) changed(e store.Event, now, later keySet) {
	if o, is := e.Object().(*store.Task); is {
		t.taskChanged(e, o, now, later)
		return
	}
	if t != (Topic{}) {
		return
	}
	switch o := e.Object().(type) {
	case *store.Problem, *store.Silence:
		now.add(allProblems)
	case *store.Cluster:
		now.add(kindCluster)
	case *store.Node:
		if e.Unchanged() {
			return
		}
		now.add(key(kindNode, o.ID))
		if old, _ := e.Old.(*store.Node); old == nil || e.New == nil || o.ManagerStatus != nil || old.ManagerStatus != nil {
			now.add(kindCluster)
		}
	case *store.Service:
		now.add(key(kindService, o.ID))
	case *store.Network:
		now.add(key(kindNetwork, o.ID))
	case *store.Address:
		now.add(key(kindAddress, o.Key()))
	case *store.Secret:
		now.add(key(kindSecret, o.ID))
	case *store.Config:
		now.add(key(kindConfig, o.ID))
	}
}

// reachChanged adds the keys of the tasks on a node, or of their services, if the event changes whether the node reports them.
func (t Topic) reachChanged(from *store.Store, e store.Event, now keySet) {
	old, was := e.Old.(*store.Node)
	next, is := e.New.(*store.Node)
	if !was || is && old.Status.State == next.Status.State {
		return
	}
	from.View(func(v *store.View) {
		for task := range v.EachTaskOnNode(old.ID) {
			t.taskChanged(store.Event{New: task}, task, now, now)
		}
	})
}

func (t Topic) taskChanged(e store.Event, o *store.Task, now, later keySet) {
	old, _ := e.Old.(*store.Task)
	switch {
	case t.Service != "":
		if o.ServiceID == t.Service {
			now.add(key(kindTask, o.ID))
		}
	case t.Node != "":
		if o.NodeID == t.Node {
			now.add(key(kindTask, o.ID))
		}
	default:
		if o.ServiceID != "" {
			now.add(key(kindService, o.ServiceID))
		}
		if o.NodeID != "" {
			now.add(key(kindNode, o.NodeID))
		}
		if old == nil || e.New == nil || (old.Status.State == swarm.TaskStateRunning) != (o.Status.State == swarm.TaskStateRunning) {
			for _, a := range o.NetworksAttachments {
				later.add(key(kindNetwork, a.Network.ID))
			}
		}
	}
}
