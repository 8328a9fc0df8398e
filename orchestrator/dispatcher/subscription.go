package dispatcher

import (
	"maps"
	"reflect"
	"slices"

	"github.com/meshd/meshd/orchestrator/dispatcher/changelog"
	"github.com/meshd/meshd/orchestrator/dispatcher/render"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// subscription is what a session has sent of one network.
type subscription struct {
	feed *feed
	// position is the position in the log of the feed.
	position uint64
	revision uint64
	own      *ownTasks
}

// ownTasks has the tasks of a node on the mesh network whose services clients do not call at every node, and
// these services. Other nodes do not get them.
type ownTasks struct {
	services  map[string]protocol.Service
	endpoints map[string]protocol.Endpoint
	// endpointCount has the number of endpoints by service.
	endpointCount map[string]int
}

func newOwnTasks() *ownTasks {
	return &ownTasks{services: map[string]protocol.Service{}, endpoints: map[string]protocol.Endpoint{}, endpointCount: map[string]int{}}
}

// refresh rebuilds the endpoints of tasks and adds what changed to c, where f is the feed of the
// mesh network. A task that moved to the feed is not gone for the node, and a task that the feed
// dropped may still be the node's own.
func (o *ownTasks) refresh(v *store.View, n *store.Network, f *feed, nodeID string, tasks map[string]bool, c *protocol.NetworkChange) {
	c.Services, c.Endpoints = slices.Clip(c.Services), slices.Clip(c.Endpoints) // other sessions append to them, too
	c.ServicesGone, c.EndpointsGone = slices.Clip(c.ServicesGone), slices.Clip(c.EndpointsGone)
	services := map[string]bool{}
	for id := range tasks {
		old, had := o.endpoints[id]
		e, exists := ownEndpoint(v, n, f, nodeID, id)
		if had {
			services[old.ServiceID] = true
			o.endpointCount[old.ServiceID]--
			delete(o.endpoints, id)
		}
		if exists {
			services[e.ServiceID] = true
			o.endpointCount[e.ServiceID]++
			o.endpoints[id] = e
		}
		switch {
		case exists && (!had || !reflect.DeepEqual(old, e) || slices.Contains(c.EndpointsGone, id)):
			c.Endpoints = append(c.Endpoints, e)
		case had && !exists && !has(f.current.endpoints, id):
			c.EndpointsGone = append(c.EndpointsGone, id)
		}
	}
	for id := range services {
		o.refreshService(v, n, f, id, c)
	}
}

func (o *ownTasks) refreshService(v *store.View, n *store.Network, f *feed, id string, c *protocol.NetworkChange) {
	old, had := o.services[id]
	stored := v.Service(id)
	if o.endpointCount[id] == 0 {
		delete(o.endpointCount, id)
		stored = nil
	}
	if stored == nil {
		delete(o.services, id)
		if had && !has(f.current.services, id) {
			c.ServicesGone = append(c.ServicesGone, id)
		}
		return
	}
	s := render.Service(v, stored, n)
	s.Ports = nil // the feed does not have the service, so no other node publishes them
	o.services[id] = s
	if !had || !reflect.DeepEqual(old, s) || slices.Contains(c.ServicesGone, id) {
		c.Services = append(c.Services, s)
	}
}

func ownEndpoint(v *store.View, n *store.Network, f *feed, nodeID, id string) (protocol.Endpoint, bool) {
	t := v.Task(id)
	if t == nil || t.NodeID != nodeID || has(f.current.services, t.ServiceID) || f.current.endpoints[id].Egress != "" {
		return protocol.Endpoint{}, false
	}
	return render.Endpoint(v, t, n.ID)
}

func has[V any](m map[string]V, k string) bool {
	_, ok := m[k]
	return ok
}

// networkChange is a change of a network for one session. Its lists start with those of common.
type networkChange struct {
	protocol.NetworkChange
	common *changelog.Delta[protocol.NetworkChange]
}

// update returns the change that brings a node's copy of a network up to date, and the subscription
// after it. old is the former subscription, or the zero value if there was none. If nothing
// changed, update reports false.
func (c *cache) update(v *store.View, n *store.Network, s *session, p pending, old subscription) (change networkChange, next subscription, changed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.feeds[n.ID]
	if f == nil {
		f = newFeed(v, n, c.applied)
		f.revisionTimes = []revisionTime{{f.revision, c.clock()}}
		c.feeds[n.ID] = f
	}
	if f.target != f.revision {
		f.refresh(v, n)
	}
	next = subscription{feed: f, position: f.changed.Position(), revision: max(f.revision, s.openedAt), own: old.own}
	// A change from revision 0 would be one from nothing.
	incremental := old.feed == f && old.revision > 0 && f.changed.Reaches(old.position)
	if incremental {
		change.common = f.since(old.position)
	} else {
		change.common, next.own = f.snapshot(), nil
	}
	if change.NetworkChange = change.common.Value; incremental {
		change.From = old.revision
	}
	if n.Spec.Ingress {
		next.refreshOwn(v, n, s.node, p.tasks, &change.NetworkChange)
		next.revision = max(next.revision, p.ownPolicy) // the node has to acknowledge it, even if nothing differs
	}
	if incremental && old.revision >= next.revision && empty(change.NetworkChange) {
		next.revision = old.revision
		return change, next, false
	}
	if n.Spec.Ingress {
		next.revision = max(next.revision, p.index)
	}
	next.revision = max(next.revision, old.revision)
	head := render.Network(v, n)
	head.Revision, head.Services, head.Endpoints = next.revision, change.Services, change.Endpoints
	change.Network = head
	return change, next, true
}

// refreshOwn adds the changes of the node's own tasks on the mesh network to c, which has those of the feed. It checks the given
// tasks and those of services that were added to the feed or removed from it. For a new subscription it checks all tasks of the node.
func (s *subscription) refreshOwn(v *store.View, n *store.Network, nodeID string, tasks map[string]bool, c *protocol.NetworkChange) {
	if s.own == nil {
		s.own, tasks = newOwnTasks(), nil
		for t := range v.EachTaskOnNode(nodeID) {
			tasks = addTo(tasks, t.ID)
		}
	} else if more := s.own.tasksOfChanged(v, nodeID, c); len(more) > 0 {
		tasks = addTo(maps.Clone(tasks), more...)
	}
	s.own.refresh(v, n, s.feed, nodeID, tasks, c)
}

// tasksOfChanged returns the node's tasks of the services that c adds to the feed or removes from it. Most nodes have none.
func (o *ownTasks) tasksOfChanged(v *store.View, nodeID string, c *protocol.NetworkChange) (tasks []string) {
	changed := addTo(nil, c.ServicesGone...)
	for _, s := range c.Services {
		if o.endpointCount[s.ID] > 0 {
			changed[s.ID] = true
		}
	}
	if len(changed) == 0 {
		return nil
	}
	for t := range v.EachTaskOnNode(nodeID) {
		if changed[t.ServiceID] {
			tasks = append(tasks, t.ID)
		}
	}
	for id, e := range o.endpoints { // the store may no longer have them
		if changed[e.ServiceID] {
			tasks = append(tasks, id)
		}
	}
	return tasks
}

func empty(c protocol.NetworkChange) bool {
	return len(c.Services)+len(c.Endpoints)+len(c.ServicesGone)+len(c.EndpointsGone) == 0
}
