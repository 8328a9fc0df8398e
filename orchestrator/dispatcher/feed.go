package dispatcher

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/dispatcher/changelog"
	"github.com/meshd/meshd/orchestrator/dispatcher/render"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// feed is the state of one network as all nodes see it, and its recent changes. On the mesh
// network, which every task is on, it has only the services that clients call at every node. Each node gets its
// own tasks there in addition (see ownTasks).
//
// A commit marks the tasks and services that may have changed. They are rebuilt when a session
// needs them, from the store's state at that time. That may be newer than the commit, so each
// service and endpoint is as of the feed's revision or later.
type feed struct {
	id, name string
	mesh     bool
	revision uint64
	// target is the revision that the feed has after the next refresh.
	target uint64
	// revisionTimes has the newest revisions, oldest first.
	revisionTimes []revisionTime
	// tasks and services are the IDs to rebuild. A service is rebuilt with all its tasks.
	tasks, services map[string]bool

	current struct {
		services  map[string]protocol.Service
		endpoints map[string]protocol.Endpoint
		// tasksOf has the tasks with endpoints by service.
		tasksOf map[string]map[string]bool
	}
	changed changelog.Log[key]
	shared  changelog.Deltas[protocol.NetworkChange]
	// sortedKeys has all keys of current in the order of their IDs, or is nil if that is not known.
	sortedKeys []key
}

// revisionTime is the time when a revision was committed.
type revisionTime struct {
	revision uint64
	at       time.Time
}

// maxRevisionTimes limits feed.revisionTimes. For a node that is further behind, the oldest one is
// a lower limit of its lag.
const maxRevisionTimes = 64

// key names a service or a task's endpoint.
type key struct {
	endpoint bool
	id       string
}

// newFeed returns the feed of a network. revision is the newest commit that the cache has applied.
// The view may be newer.
func newFeed(v *store.View, n *store.Network, revision uint64) *feed {
	f := &feed{
		id: n.ID, name: n.Spec.Name, mesh: n.Spec.Ingress, target: revision,
		tasks: map[string]bool{}, services: map[string]bool{},
	}
	f.current.services = map[string]protocol.Service{}
	f.current.endpoints = map[string]protocol.Endpoint{}
	f.current.tasksOf = map[string]map[string]bool{}
	for _, s := range v.Services() {
		if f.mesh && render.Everywhere(s) || !f.mesh && render.UsesNetwork(s, n) {
			f.services[s.ID] = true
		}
	}
	for _, t := range v.TasksOnNetwork(n.ID) {
		f.tasks[t.ID] = true
	}
	f.refresh(v, n)
	f.changed = changelog.Log[key]{} // no session has an older state
	return f
}

// mark records that a commit changed tasks and services.
func (f *feed) mark(index uint64, now time.Time, tasks, services map[string]bool) {
	if index <= f.revision {
		return
	}
	f.target = max(f.target, index)
	if len(f.revisionTimes) == maxRevisionTimes {
		f.revisionTimes = f.revisionTimes[1:]
	}
	f.revisionTimes = append(f.revisionTimes, revisionTime{index, now})
	maps.Copy(f.tasks, tasks)
	maps.Copy(f.services, services)
}

// relatesTo reports whether a service, or a task of it, is on the network.
func (f *feed) relatesTo(service string) bool {
	_, ok := f.current.services[service]
	return ok || f.current.tasksOf[service] != nil || f.services[service]
}

// refresh rebuilds what was marked.
func (f *feed) refresh(v *store.View, n *store.Network) {
	for id := range f.services {
		for _, t := range v.TasksOfService(id) {
			f.tasks[t.ID] = true
		}
		maps.Copy(f.tasks, f.current.tasksOf[id])
	}
	for id := range f.tasks {
		f.refreshTask(v, n, id)
	}
	for id := range f.services {
		f.refreshService(v, n, id)
	}
	clear(f.tasks)
	clear(f.services)
	f.revision = f.target
	f.changed.Trim(max(changelog.MinChanges, len(f.current.endpoints)+len(f.current.services)))
}

// refreshTask rebuilds the endpoint of a task. If it changed, it marks the services of the old and
// the new one, because a service may be on the network only while it has tasks there.
func (f *feed) refreshTask(v *store.View, n *store.Network, id string) {
	old, had := f.current.endpoints[id]
	e, has := protocol.Endpoint{}, false
	if t := v.Task(id); t != nil && (!f.mesh || serviceEverywhere(v, t.ServiceID)) {
		e, has = render.Endpoint(v, t, n.ID)
	} else if t != nil && old.Egress != "" && v.Service(t.ServiceID) == nil { // it keeps its gateway while it stops
		if e, has = render.Endpoint(v, t, n.ID); has {
			e.Egress = old.Egress
		}
	}
	if had == has && reflect.DeepEqual(old, e) {
		return
	}
	if had {
		f.services[old.ServiceID] = true
		delete(f.current.endpoints, id)
		delete(f.current.tasksOf[old.ServiceID], id)
		if len(f.current.tasksOf[old.ServiceID]) == 0 {
			delete(f.current.tasksOf, old.ServiceID)
		}
	}
	if has {
		f.services[e.ServiceID] = true
		f.current.endpoints[id] = e
		f.current.tasksOf[e.ServiceID] = addTo(f.current.tasksOf[e.ServiceID], id)
	}
	f.recordChange(key{endpoint: true, id: id}, had != has)
}

func (f *feed) refreshService(v *store.View, n *store.Network, id string) {
	old, had := f.current.services[id]
	s, has := protocol.Service{}, false
	switch stored := v.Service(id); {
	case stored == nil:
	case f.mesh && render.Everywhere(stored), !f.mesh && (render.UsesNetwork(stored, n) || f.current.tasksOf[id] != nil):
		s, has = render.Service(v, stored, n), true
	}
	if had == has && reflect.DeepEqual(old, s) {
		return
	}
	if has {
		f.current.services[id] = s
	} else {
		delete(f.current.services, id)
	}
	f.recordChange(key{id: id}, had != has)
}

// recordChange adds a change to the log. resized says that a key was added or removed.
func (f *feed) recordChange(k key, resized bool) {
	f.changed.Add(k)
	if resized {
		f.sortedKeys = nil
	}
}

// behindSince returns the time of the first change that a node has missed if its kernel holds
// revision held, or zero if it has missed none.
func (f *feed) behindSince(held uint64) time.Time {
	for _, m := range f.revisionTimes {
		if m.revision > held {
			return m.at
		}
	}
	return time.Time{}
}

// since returns the changes after a position of the log, which reaches back that far.
func (f *feed) since(position uint64) *changelog.Delta[protocol.NetworkChange] {
	return f.shared.Get(position, f.changed.Position(), func() (c protocol.NetworkChange) {
		for _, k := range f.changed.Since(position) {
			f.describe(k, &c)
		}
		return c
	})
}

// snapshot returns a change that builds the network from nothing.
func (f *feed) snapshot() *changelog.Delta[protocol.NetworkChange] {
	return f.shared.Get(everything, f.changed.Position(), f.collect)
}

func (f *feed) collect() (c protocol.NetworkChange) {
	if f.sortedKeys == nil {
		for id := range f.current.services {
			f.sortedKeys = append(f.sortedKeys, key{id: id})
		}
		for id := range f.current.endpoints {
			f.sortedKeys = append(f.sortedKeys, key{endpoint: true, id: id})
		}
		slices.SortFunc(f.sortedKeys, func(a, b key) int { return cmp.Compare(a.id, b.id) })
	}
	c.Services = make([]protocol.Service, 0, len(f.current.services))
	c.Endpoints = make([]protocol.Endpoint, 0, len(f.current.endpoints))
	for _, k := range f.sortedKeys {
		f.describe(k, &c)
	}
	return c
}

// describe adds the current state of a service or endpoint to a change.
func (f *feed) describe(k key, c *protocol.NetworkChange) {
	if k.endpoint {
		if e, ok := f.current.endpoints[k.id]; ok {
			c.Endpoints = append(c.Endpoints, e)
		} else {
			c.EndpointsGone = append(c.EndpointsGone, k.id)
		}
		return
	}
	if s, ok := f.current.services[k.id]; ok {
		c.Services = append(c.Services, s)
	} else {
		c.ServicesGone = append(c.ServicesGone, k.id)
	}
}

func serviceEverywhere(v *store.View, id string) bool {
	s := v.Service(id)
	return s != nil && render.Everywhere(s)
}

// everything is the position of sessions that were sent nothing yet.
const everything = ^uint64(0)
