package dispatcher

import (
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/render"
	"github.com/meshd/meshd/orchestrator/dispatcher/roster"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// changeSet lists what a commit changed, by node and by network. It may list too much, but never
// misses a change.
type changeSet struct {
	// tasksByNode has the tasks that changed, for the nodes that run them or did before.
	tasksByNode map[string][]string
	// networks are the IDs and names of networks on which a service or endpoint changed.
	networks map[string]bool
	// networkObjects has the network objects that changed: false if one was removed.
	networkObjects map[string]bool
	// endpoints has the tasks whose endpoints changed, with their services, by network ID.
	endpoints map[string]map[string]string
	// services may also be on networks that only their tasks name.
	services map[string]bool
	// nodes are those whose changes have to be sent to all nodes.
	nodes map[string]bool
	// clusterKeys says that gossip keys, certificates or the epoch of encryption keys changed.
	clusterKeys bool
	// http says that secrets or labels of the swarm changed that the HTTP proxies need.
	http bool
	// floating says that a floating address changed.
	floating bool
	// devices says that a device or their gateway changed, and credentials that one was removed, on which a device may depend.
	devices, credentials bool
	// policy says that network policy may have changed or access was taken away, and restricted that the restricted ranges have.
	policy, restricted bool
	// sleep says that a service falls asleep or wakes, or that a task serves for which clients may be waiting.
	sleep bool
	// staleFeeds are the networks whose feeds have to be refreshed.
	staleFeeds map[string]bool
	// serving are tasks that started to serve clients, withdrawn those that stopped.
	serving, withdrawn []string
	// announced are tasks whose endpoints changed before their start, and attachments whose endpoints changed.
	announced []string
	// removed are tasks that were removed from the store.
	removed []string
}

func newChangeSet() *changeSet {
	return &changeSet{
		tasksByNode: map[string][]string{}, networks: map[string]bool{}, networkObjects: map[string]bool{},
		endpoints: map[string]map[string]string{}, services: map[string]bool{}, nodes: map[string]bool{}, staleFeeds: map[string]bool{},
	}
}

func (c *changeSet) add(e store.Event) {
	switch e.Object().Kind() {
	case store.KindTask:
		c.addTask(versions[*store.Task](e))
	case store.KindService:
		c.addService(versions[*store.Service](e))
	case store.KindNetwork:
		id := e.Object().Key()
		c.networks[id], c.networkObjects[id] = true, e.New != nil
	case store.KindNode:
		oldNode, newNode := versions[*store.Node](e)
		if newNode == nil || oldNode == nil || !render.SameNode(oldNode, newNode) {
			c.nodes[e.Object().Key()] = true
		}
	case store.KindCluster:
		oldCluster, newCluster := versions[*store.Cluster](e)
		c.clusterKeys = c.clusterKeys || !roster.SameSettings(oldCluster, newCluster)
		c.http = c.http || !maps.Equal(render.HTTPLabels(oldCluster), render.HTTPLabels(newCluster))
	case store.KindAddress:
		c.floating = true
	case store.KindDevice, store.KindGateway:
		c.devices = true
	case store.KindCredential, store.KindTrust:
		c.credentials = c.credentials || e.New == nil
	default: // other kinds reach nodes only with tasks
	}
}

func (c *changeSet) addTask(old, next *store.Task) {
	was, is := render.EndpointState(old), render.EndpointState(next)
	if (was == protocol.EndpointStarting || was == protocol.EndpointServing) &&
		is != protocol.EndpointStarting && is != protocol.EndpointServing && next != nil {
		c.withdrawn = append(c.withdrawn, next.ID)
	}
	if is == protocol.EndpointServing && was != is {
		c.serving, c.sleep = append(c.serving, next.ID), c.sleep || next.Dormant
	}
	if next == nil {
		c.removed = append(c.removed, old.ID)
	}
	changed := was != is || !sameAttachments(old, next) || !sameAttachmentSpec(old, next) || old.Finishing != next.Finishing
	if changed && is != "" && (is == protocol.EndpointStarting || next.Attached()) {
		c.announced = append(c.announced, next.ID)
	}
	for _, t := range []*store.Task{old, next} {
		if t == nil {
			continue
		}
		if t.NodeID != "" {
			c.tasksByNode[t.NodeID] = append(c.tasksByNode[t.NodeID], t.ID)
		}
		if changed && (was != "" || is != "") {
			c.addEndpoints(t)
		}
	}
}

func (c *changeSet) addEndpoints(t *store.Task) {
	for _, a := range t.NetworksAttachments {
		c.networks[a.Network.ID] = true
		if c.endpoints[a.Network.ID] == nil {
			c.endpoints[a.Network.ID] = map[string]string{}
		}
		c.endpoints[a.Network.ID][t.ID] = t.ServiceID
	}
}

// addServiceTasks adds the tasks of services that a commit changed, because assignments contain
// names and labels of the service.
func (c *changeSet) addServiceTasks(v *store.View, commit store.Commit) {
	for _, e := range commit.Events {
		old, was := e.Old.(*store.Service)
		next, is := e.New.(*store.Service)
		if !was && !is || was && is && render.SameService(old, next) {
			continue
		}
		for _, t := range v.TasksOfService(e.Object().Key()) {
			c.tasksByNode[t.NodeID] = append(c.tasksByNode[t.NodeID], t.ID)
			if t.Hook() && render.Live(t) { // feeds do not know the service of its endpoint
				c.addEndpoints(t)
			}
		}
	}
}

// addVolumeTasks adds the tasks that mount an owned volume which a commit changed, because assignments contain its mark.
func (c *changeSet) addVolumeTasks(v *store.View, commit store.Commit) {
	for _, e := range commit.Events {
		for _, o := range []store.Object{e.Old, e.New} {
			if vol, is := o.(*store.Volume); is && len(vol.Services) > 0 {
				for _, t := range volumes.Users(v, vol.NodeID, []string{vol.Name}) {
					c.tasksByNode[t.NodeID] = append(c.tasksByNode[t.NodeID], t.ID)
				}
			}
		}
	}
}

// addProxySecrets notes whether a commit changed a secret that the HTTP proxies may use.
func (c *changeSet) addProxySecrets(v *store.View, commit store.Commit) {
	for _, e := range commit.Events {
		if secret, is := e.Object().(*store.Secret); is {
			c.http = c.http || render.ProxiesMayUse(v, secret.Spec.Name)
		}
	}
}

// markFeed marks what a feed has to rebuild. onMesh reports whether all nodes know a service, or did before.
func (c *changeSet) markFeed(f *feed, index uint64, now time.Time, onMesh func(serviceID string) bool) {
	tasks, services := map[string]bool{}, map[string]bool{}
	for id, service := range c.endpoints[f.id] {
		if !f.mesh || onMesh(service) {
			tasks[id] = true
		}
	}
	for id := range c.services {
		if f.relatesTo(id) || c.networks[f.id] || c.networks[f.name] || f.mesh && onMesh(id) {
			services[id] = true
		}
	}
	if len(tasks)+len(services) > 0 || c.networkObjects[f.id] || f.mesh && (c.http || c.restricted || c.floating || c.devices) {
		c.staleFeeds[f.id] = true
		f.mark(index, now, tasks, services)
	}
}

// sameAttachments compares what networks show of a task's addresses and ports.
func sameAttachments(a, b *store.Task) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.NodeID == b.NodeID && a.Slot == b.Slot && slices.Equal(a.Exposed, b.Exposed) && slices.EqualFunc(a.NetworksAttachments, b.NetworksAttachments,
		func(x, y swarm.NetworkAttachment) bool {
			return x.Network.ID == y.Network.ID && slices.Equal(x.Addresses, y.Addresses)
		})
}

// sameAttachmentSpec compares what networks show of attachments: names and containers.
func sameAttachmentSpec(a, b *store.Task) bool {
	if a == nil || b == nil {
		return a == b
	}
	return !a.Attached() && !b.Attached() || a.Name == b.Name && reflect.DeepEqual(a.Spec, b.Spec)
}

func (c *changeSet) addService(old, next *store.Service) {
	if old != nil && next != nil && render.SameService(old, next) {
		return
	}
	c.sleep = c.sleep || old != nil && next != nil && ((old.Sleep == nil) != (next.Sleep == nil) || old.Primary.Task != next.Primary.Task)
	// The allocator removes a port in a commit of its own.
	c.policy = c.policy || old != nil && next != nil && len(old.Endpoint.Ports) > 0 && !slices.Equal(old.Endpoint.Ports, next.Endpoint.Ports)
	for _, s := range []*store.Service{old, next} {
		if s == nil {
			continue
		}
		c.services[s.ID] = true
		for _, vip := range s.Endpoint.VirtualIPs {
			c.networks[vip.NetworkID] = true
		}
		for _, a := range s.Active().TaskTemplate.Networks {
			c.networks[a.Target] = true
		}
	}
}
