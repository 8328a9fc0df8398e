package dashboard

import (
	"cmp"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Reader reads objects from a view of the store.
type Reader struct {
	*store.View
	// Leader is the node ID of the raft leader, or empty if there is none. The store does not record it.
	Leader string
	// StaleSince is when the manager lost its leader, if it has none.
	StaleSince time.Time
	// Problems has the objects of kindProblem by their keys.
	Problems map[string]Problem
	*Config
}

// known returns the health of an object, unless the manager has no leader to tell it of changes.
func (r Reader) known(h Health) Health {
	if r.Leader == "" {
		return unknown
	}
	return h
}

// problemOf returns the level of the worst problem of an object, or "" if it has none.
func (r Reader) problemOf(kind, id string) Level {
	return r.Problems[key(kindProblem, key(kind, id))].Level
}

// Object returns the object for key, or nil if it does not exist.
func (r Reader) Object(key string) any {
	kind, id, _ := strings.Cut(key, "/")
	switch kind {
	case kindCluster:
		if c := r.View.Cluster(); c != nil {
			return r.cluster(c)
		}
	case kindNode:
		if n := r.View.Node(id); n != nil {
			return r.node(n)
		}
	case kindService:
		if s := r.View.Service(id); s != nil {
			return r.service(s)
		}
	case kindNetwork:
		if n := r.View.Network(id); n != nil {
			return r.network(n)
		}
	case kindAddress:
		return r.address(id)
	case kindSecret:
		if s := r.View.Secret(id); s != nil {
			return fileOf(s.ID, s.Spec.Annotations, s.Meta, s.Versions)
		}
	case kindConfig:
		if c := r.View.Config(id); c != nil {
			return fileOf(c.ID, c.Spec.Annotations, c.Meta, c.Versions)
		}
	case kindTask:
		if t := r.View.Task(id); t != nil {
			return r.task(t)
		}
	}
	return nil
}

func (r Reader) cluster(c *store.Cluster) Cluster {
	out := Cluster{
		ID: c.ID, Name: c.Spec.Name, Version: r.Version, Leader: r.Leader, Created: c.CreatedAt, StaleSince: r.StaleSince,
		Autolock: c.Spec.EncryptionConfig.AutoLockManagers,
	}
	for _, n := range r.Nodes() {
		if n.ManagerStatus == nil {
			continue
		}
		out.Managers++
		if n.ManagerStatus.Reachability == swarm.ReachabilityReachable && n.Status.State != swarm.NodeStateDown {
			out.Reached++
		}
	}
	return out
}

func (r Reader) node(n *store.Node) Node {
	d := n.Description
	out := Node{
		ID: n.ID, Name: n.Hostname(), Role: n.Spec.Role, State: n.Status.State, Message: n.Status.Message, Labels: n.Spec.Labels,
		Availability: cmp.Or(n.Spec.Availability, swarm.NodeAvailabilityActive), Addr: n.Status.Addr, Engine: d.Engine.EngineVersion,
		Version: n.MeshdVersion(), OS: d.Platform.OS, Arch: d.Platform.Architecture, CPUs: cores(d.Resources.NanoCPUs), Memory: d.Resources.MemoryBytes,
	}
	if m := n.ManagerStatus; m != nil {
		out.Leader, out.Reachability = n.ID == r.Leader, m.Reachability
	}
	out.Health = r.known(r.nodeHealth(n, r.problemOf(kindNode, n.ID)))
	var reserved int64
	for t := range r.EachTaskOnNode(n.ID) {
		if tasklife.Ended(t) {
			continue
		}
		if t.Status.State == swarm.TaskStateRunning && !r.unseen(t) {
			out.Tasks++
		}
		if s := r.Spec(t.ServiceID, t.SpecVersion); s != nil && s.Template.Resources != nil && s.Template.Resources.Reservations != nil {
			reserved += s.Template.Resources.Reservations.NanoCPUs
			out.ReservedMemory += s.Template.Resources.Reservations.MemoryBytes
		}
	}
	out.ReservedCPUs = cores(reserved)
	return out
}

func cores(nano int64) float64 { return float64(nano) / 1e9 }

func (r Reader) network(n *store.Network) Network {
	out := Network{
		ID: n.ID, Name: n.Spec.Name, Driver: store.DriverOverlay, Stack: n.Spec.Labels[store.StackLabel], Subnets: []string{}, Encrypted: n.Encrypted(),
		Attachable: n.Spec.Attachable, Internal: n.Spec.Internal, Ingress: n.Spec.Ingress,
	}
	if n.NodeLocal() {
		out.Driver = n.Spec.DriverConfiguration.Name
	}
	if n.IPAMOptions != nil {
		for _, c := range n.IPAMOptions.Configs {
			out.Subnets = append(out.Subnets, c.Subnet.String())
		}
	}
	for t := range r.EachTaskOnNetwork(n.ID) {
		if t.Status.State == swarm.TaskStateRunning && !r.unseen(t) {
			out.Tasks++
		}
	}
	return out
}

func fileOf(id string, a swarm.Annotations, m swarm.Meta, versions store.Versions) File {
	out := File{ID: id, Name: a.Name, Stack: a.Labels[store.StackLabel], Created: m.CreatedAt}
	if versions.Changes > 0 {
		out.Updated = m.UpdatedAt
	}
	return out
}
