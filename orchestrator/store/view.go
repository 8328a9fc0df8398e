package store

import (
	"iter"
	"maps"

	"github.com/moby/moby/api/types/swarm"
)

// Indexes of the task table.
const (
	taskByService = iota
	taskByNode
	taskByNetwork
	taskByContainer
)

// Indexes of the table of specs.
const (
	specByService = iota
	specByBlockEnd
	specByFile
)

// ingressIndex is the only value in the index of networks.
const ingressIndex = "ingress"

// View is a consistent view of the store. It is only valid during the call of Store.View. The
// objects that it returns remain valid and must not be modified.
type View struct {
	index    uint64
	changed  uint64
	clusters *table[*Cluster]
	nodes    *table[*Node]
	services *table[*Service]
	specs    *table[*Spec]
	tasks    *table[*Task]
	networks *table[*Network]
	secrets  *table[*Secret]
	configs  *table[*Config]
	// edits contains the version of the last edit by a client, for objects that the control
	// loops have changed since (Current).
	edits map[objectID]uint64
	// unknown contains the fields with content that this version does not know.
	unknown map[objectID]unknownFields
	files   fileUsage
}

func newView() View {
	one := func(s string) []string {
		if s == "" {
			return nil
		}
		return []string{s}
	}
	return View{
		clusters: newTable[*Cluster](nil),
		nodes:    newTable[*Node](nil),
		services: newTable(func(s *Service) string { return s.Spec.Name }),
		specs: newTable(nil,
			func(s *Spec) []string { return one(s.ServiceID) },
			func(s *Spec) []string { return one(blockEnd(s)) },
			func(s *Spec) []string {
				if isFile(s) {
					return one(filesIndex)
				}
				return nil
			}),
		tasks: newTable(nil,
			func(t *Task) []string { return one(t.ServiceID) },
			func(t *Task) []string { return one(t.NodeID) },
			func(t *Task) []string {
				var ids []string
				for _, a := range t.NetworksAttachments {
					ids = append(ids, a.Network.ID)
				}
				return ids
			},
			func(t *Task) []string {
				if c := t.Status.ContainerStatus; c != nil && (t.Status.State == swarm.TaskStateStarting || t.Status.State == swarm.TaskStateRunning) {
					return one(shortID(c.ContainerID))
				}
				return nil
			}),
		networks: newTable(func(n *Network) string { return n.Spec.Name }, func(n *Network) []string {
			if n.Spec.Ingress {
				return one(ingressIndex)
			}
			return nil
		}),
		secrets: newTable(func(s *Secret) string { return s.Spec.Name }),
		configs: newTable(func(c *Config) string { return c.Spec.Name }),
		edits:   map[objectID]uint64{},
		unknown: map[objectID]unknownFields{},
	}
}

// copy returns a view of the same state that later changes do not affect. With 200,000 tasks it takes some 10 ms.
func (v *View) copy() *View {
	out := *v
	out.clusters, out.nodes, out.services, out.specs = v.clusters.copy(), v.nodes.copy(), v.services.copy(), v.specs.copy()
	out.tasks, out.networks, out.secrets, out.configs = v.tasks.copy(), v.networks.copy(), v.secrets.copy(), v.configs.copy()
	out.edits, out.unknown = maps.Clone(v.edits), maps.Clone(v.unknown)
	return &out
}

// Index returns the raft index of the last applied batch.
func (v *View) Index() uint64 { return v.index }

// Changed returns the raft index of the last batch that was not rejected, which is the newest
// commit that watchers get.
func (v *View) Changed() uint64 { return v.changed }

// Cluster returns the cluster object, or nil if it was not created yet.
func (v *View) Cluster() *Cluster { return v.clusters.get(ClusterID) }

// Node returns a node, or nil if there is none.
func (v *View) Node(id string) *Node { return v.nodes.get(id) }

// Nodes returns all nodes, sorted by ID.
func (v *View) Nodes() []*Node { return v.nodes.all() }

// NodeCount returns the number of nodes.
func (v *View) NodeCount() int { return len(v.nodes.rows) }

// Service returns a service, or nil if there is none.
func (v *View) Service(id string) *Service { return v.services.get(id) }

// ServiceByName returns a service, or nil if there is none.
func (v *View) ServiceByName(name string) *Service { return v.services.byName(name) }

// Services returns all services, sorted by ID.
func (v *View) Services() []*Service { return v.services.all() }

// Spec returns a version of a service's task template, or nil if there is none.
func (v *View) Spec(serviceID string, number uint64) *Spec {
	return v.specs.get(SpecKey(serviceID, number))
}

// SpecsOf returns the stored task templates of a service.
func (v *View) SpecsOf(serviceID string) []*Spec { return v.specs.by(specByService, serviceID) }

// Task returns a task, or nil if there is none.
func (v *View) Task(id string) *Task { return v.tasks.get(id) }

// Tasks returns all tasks, sorted by ID.
func (v *View) Tasks() []*Task { return v.tasks.all() }

// EachTask returns the same tasks in any order, which takes much less time if there are many.
func (v *View) EachTask() iter.Seq[*Task] { return maps.Values(v.tasks.rows) }

// TasksOfService returns the tasks of a service, including those that have ended.
func (v *View) TasksOfService(id string) []*Task { return v.tasks.by(taskByService, id) }

// EachTaskOfService returns the same tasks in any order.
func (v *View) EachTaskOfService(id string) iter.Seq[*Task] { return v.tasks.each(taskByService, id) }

// TasksOnNode returns the tasks that are assigned to a node.
func (v *View) TasksOnNode(id string) []*Task { return v.tasks.by(taskByNode, id) }

// EachTaskOnNode returns the same tasks in any order.
func (v *View) EachTaskOnNode(id string) iter.Seq[*Task] { return v.tasks.each(taskByNode, id) }

// TasksOnNetwork returns the tasks that are attached to a network.
func (v *View) TasksOnNetwork(id string) []*Task { return v.tasks.by(taskByNetwork, id) }

// EachTaskOnNetwork returns the same tasks in any order.
func (v *View) EachTaskOnNetwork(id string) iter.Seq[*Task] { return v.tasks.each(taskByNetwork, id) }

// TasksOfContainer returns the starting and running tasks whose container ID has the same short
// form, in any order. The short form is the name of the container in DNS. Usually there is one task,
// but a node that is taken over can report the same container for many.
func (v *View) TasksOfContainer(id string) iter.Seq[*Task] {
	return v.tasks.each(taskByContainer, shortID(id))
}

// Network returns a network, or nil if there is none.
func (v *View) Network(id string) *Network { return v.networks.get(id) }

// NetworkByName returns a network, or nil if there is none.
func (v *View) NetworkByName(name string) *Network { return v.networks.byName(name) }

// Ingress returns the network of the routing mesh, or nil if there is none.
func (v *View) Ingress() *Network {
	for _, n := range v.networks.by(0, ingressIndex) {
		return n
	}
	return nil
}

// Networks returns all networks, sorted by ID.
func (v *View) Networks() []*Network { return v.networks.all() }

// Secret returns a secret, or nil if there is none.
func (v *View) Secret(id string) *Secret { return v.secrets.get(id) }

// Secrets returns all secrets, sorted by ID.
func (v *View) Secrets() []*Secret { return v.secrets.all() }

// Config returns a config, or nil if there is none.
func (v *View) Config(id string) *Config { return v.configs.get(id) }

// Configs returns all configs, sorted by ID.
func (v *View) Configs() []*Config { return v.configs.all() }

// JoinTask returns a task as the API shows it, with its spec and its networks.
func (v *View) JoinTask(t *Task) swarm.Task {
	out := t.Task
	if s := v.Spec(t.ServiceID, t.SpecVersion); s != nil {
		out.Spec = s.Template
	}
	out.NetworksAttachments = make([]swarm.NetworkAttachment, len(t.NetworksAttachments))
	for i, a := range t.NetworksAttachments {
		if n := v.Network(a.Network.ID); n != nil {
			a.Network = n.Network
		}
		out.NetworksAttachments[i] = a
	}
	return out
}

// shortID returns the short form of a container ID, as Docker displays it.
func shortID(id string) string {
	const length = 12
	return id[:min(len(id), length)]
}
