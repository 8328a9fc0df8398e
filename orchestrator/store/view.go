package store

import (
	"iter"
	"maps"

	"github.com/moby/moby/api/types/swarm"
)

// View is a consistent view of the store. It is only valid during the call of Store.View. The
// objects that it returns remain valid and must not be modified.
type View struct {
	index   uint64
	changed uint64
	// tables has a table for each row in kinds.go.
	tables []anyTable
	// edits contains the version of the last edit by a client, for objects that the control
	// loops have changed since (Current).
	edits map[objectID]uint64
	// unknown contains the fields with content that this version does not know.
	unknown map[objectID]unknownFields
	files   fileUsage
	// reads records the queries of a transaction. It is nil in other views.
	reads querySet
	// draft is set in the views of a draft.
	draft bool

	// whole is set if scope hides objects of this view. visible is set if this is the view of a transaction within a scope.
	scope          Scope
	whole, visible *View
}

func newView() View {
	v := View{edits: map[objectID]uint64{}, unknown: map[objectID]unknownFields{}}
	for _, d := range declarations {
		v.tables = append(v.tables, d.newTable())
	}
	return v
}

// copy returns a view of the same state that later changes do not affect. With 200,000 tasks it takes some 10 ms.
func (v *View) copy() *View {
	out := *v
	out.tables = make([]anyTable, len(v.tables))
	for i, t := range v.tables {
		out.tables[i] = t.copy()
	}
	out.edits, out.unknown = maps.Clone(v.edits), maps.Clone(v.unknown)
	return &out
}

// Index returns the raft index of the last applied batch.
func (v *View) Index() uint64 { return v.index }

// Changed returns the raft index of the last batch that was not rejected, which is the newest
// commit that watchers get.
func (v *View) Changed() uint64 { return v.changed }

// Cluster returns the cluster object, or nil if it was not created yet.
func (v *View) Cluster() *Cluster { return clusterTable.in(v).get(ClusterID) }

// Node returns a node, or nil if there is none.
func (v *View) Node(id string) *Node { return nodeTable.in(v).get(id) }

// Nodes returns all nodes, sorted by ID.
func (v *View) Nodes() []*Node { return nodeTable.in(v).all() }

// NodeCount returns the number of nodes.
func (v *View) NodeCount() int { return len(nodeTable.in(v).unscoped().rows) }

// Service returns a service, or nil if there is none.
func (v *View) Service(id string) *Service { return serviceTable.in(v).get(id) }

// ServiceByName returns a service, or nil if there is none.
func (v *View) ServiceByName(name string) *Service { return serviceTable.in(v).byName(name) }

// Services returns all services, sorted by ID.
func (v *View) Services() []*Service { return serviceTable.in(v).all() }

// Spec returns a version of a service's task template, or nil if there is none.
func (v *View) Spec(serviceID string, number uint64) *Spec {
	return specTable.in(v).get(SpecKey(serviceID, number))
}

// SpecsOf returns the stored task templates of a service.
func (v *View) SpecsOf(serviceID string) []*Spec { return specTable.in(v).by(specByService, serviceID) }

// Task returns a task, or nil if there is none.
func (v *View) Task(id string) *Task { return taskTable.in(v).get(id) }

// Tasks returns all tasks, sorted by ID.
func (v *View) Tasks() []*Task { return taskTable.in(v).all() }

// EachTask returns the same tasks in any order, which takes much less time if there are many.
func (v *View) EachTask() iter.Seq[*Task] {
	return taskTable.in(v).filter(taskTable.in(v).unscoped().rows)
}

// TasksOfService returns the tasks of a service, including those that have ended.
func (v *View) TasksOfService(id string) []*Task { return taskTable.in(v).by(taskByService, id) }

// EachTaskOfService returns the same tasks in any order.
func (v *View) EachTaskOfService(id string) iter.Seq[*Task] {
	return taskTable.in(v).each(taskByService, id)
}

// TasksOnNode returns the tasks that are assigned to a node.
func (v *View) TasksOnNode(id string) []*Task { return taskTable.in(v).by(taskByNode, id) }

// EachTaskOnNode returns the same tasks in any order.
func (v *View) EachTaskOnNode(id string) iter.Seq[*Task] { return taskTable.in(v).each(taskByNode, id) }

// TasksOnNetwork returns the tasks that are attached to a network.
func (v *View) TasksOnNetwork(id string) []*Task { return taskTable.in(v).by(taskByNetwork, id) }

// EachTaskOnNetwork returns the same tasks in any order.
func (v *View) EachTaskOnNetwork(id string) iter.Seq[*Task] {
	return taskTable.in(v).each(taskByNetwork, id)
}

// TasksOfContainer returns the starting and running tasks whose container ID has the same short
// form, in any order. The short form is the name of the container in DNS. Usually there is one task,
// but a node that is taken over can report the same container for many.
func (v *View) TasksOfContainer(id string) iter.Seq[*Task] {
	return taskTable.in(v).each(taskByContainer, shortID(id))
}

// Network returns a network, or nil if there is none.
func (v *View) Network(id string) *Network { return networkTable.in(v).get(id) }

// NetworkByName returns a network, or nil if there is none.
func (v *View) NetworkByName(name string) *Network { return networkTable.in(v).byName(name) }

// Ingress returns the network of the routing mesh, or nil if there is none.
func (v *View) Ingress() *Network {
	for _, n := range networkTable.in(v).by(networkByRole, ingressRole) {
		return n
	}
	return nil
}

// Networks returns all networks, sorted by ID.
func (v *View) Networks() []*Network { return networkTable.in(v).all() }

// Secret returns a secret, or nil if there is none.
func (v *View) Secret(id string) *Secret { return secretTable.in(v).get(id) }

// SecretByName returns a secret, or nil if there is none.
func (v *View) SecretByName(name string) *Secret { return secretTable.in(v).byName(name) }

// Secrets returns all secrets, sorted by ID.
func (v *View) Secrets() []*Secret { return secretTable.in(v).all() }

// Config returns a config, or nil if there is none.
func (v *View) Config(id string) *Config { return configTable.in(v).get(id) }

// ConfigByName returns a config, or nil if there is none.
func (v *View) ConfigByName(name string) *Config { return configTable.in(v).byName(name) }

// Configs returns all configs, sorted by ID.
func (v *View) Configs() []*Config { return configTable.in(v).all() }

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
