// Package dispatchertest provides the store of a small cluster for the tests of package dispatcher and its subpackages.
package dispatchertest

import (
	"net/netip"
	"strings"
	"testing"

	api "github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// Cluster is the store of a small cluster. It has the mesh network, a user network, a service
// "web" that publishes a port, and a service "db" that does not.
type Cluster struct {
	T        *testing.T
	Store    *store.Store
	Proposer *storetest.Proposer
}

// MeshNet and UserNet are the IDs of the networks of a Cluster.
const MeshNet, UserNet = "mesh000000000000000000000", "user000000000000000000000"

// New returns a Cluster.
func New(t *testing.T) *Cluster {
	w := &Cluster{T: t}
	w.Store, w.Proposer = storetest.New()
	w.Change(func(tx *store.Tx) {
		tx.Create(&store.Cluster{Level: store.Capability})
		tx.Create(Network(MeshNet, 4096, "10.255.0.0/16", true))
		tx.Create(Network(UserNet, 4097, "10.0.0.0/24", false))
		for _, id := range []string{"n1", "n2", "n3"} {
			n := &store.Node{Node: swarm.Node{ID: id}}
			n.Status.State = swarm.NodeStateReady
			tx.Create(n)
		}
		web := Service("web", UserNet)
		web.Endpoint.Ports = []swarm.PortConfig{
			{Protocol: "tcp", TargetPort: 80, PublishedPort: 8080, PublishMode: swarm.PortConfigPublishModeIngress},
			{Protocol: "tcp", TargetPort: 81, PublishedPort: 8081, PublishMode: swarm.PortConfigPublishModeHost},
		}
		web.Endpoint.VirtualIPs = []swarm.EndpointVirtualIP{
			{NetworkID: UserNet, Addr: netip.MustParsePrefix("10.0.0.2/24")},
			{NetworkID: MeshNet, Addr: netip.MustParsePrefix("10.255.0.2/16")},
		}
		tx.Create(web)
		tx.Create(Service("db", UserNet))
		for _, s := range []string{"web", "db"} {
			spec := swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Hostname: "h-" + s}}
			if s == "db" {
				spec.ContainerSpec.Secrets = []*swarm.SecretReference{{SecretID: "pw"}}
			}
			tx.Create(&store.Spec{ServiceID: s, Number: 1, Template: spec, RegistryAuth: "auth"})
		}
		for _, id := range []string{"pw", "other"} {
			secret := swarm.Secret{ID: id}
			secret.Spec.Name = id
			tx.Create(&store.Secret{Secret: secret})
		}
	})
	return w
}

// Network returns an allocated overlay network.
func Network(id string, vni uint32, subnet string, mesh bool) *store.Network {
	prefix := netip.MustParsePrefix(subnet)
	n := &store.Network{VNI: vni, Ready: true}
	n.ID, n.Spec.Name, n.Spec.Ingress = id, strings.TrimRight(id, "0")+"-net", mesh
	n.IPAMOptions = &swarm.IPAMOptions{Configs: []swarm.IPAMConfig{{Subnet: prefix, Gateway: prefix.Addr().Next()}}}
	return n
}

// Service returns a service on a network.
func Service(id, network string) *store.Service {
	s := &store.Service{SpecVersion: 1}
	s.ID, s.Spec.Name = id, id
	s.Spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: network, Aliases: []string{id + "-alias"}}}
	return s
}

// Task returns a task on the mesh network and the user network. number is part of its addresses.
func Task(id, service, node string, number byte, state swarm.TaskState) *store.Task {
	t := &store.Task{SpecVersion: 1}
	t.ID, t.ServiceID, t.NodeID, t.Slot = id, service, node, int(number)
	t.Status.State, t.DesiredState = state, swarm.TaskStateRunning
	for network, addr := range map[string]netip.Addr{
		MeshNet: netip.AddrFrom4([4]byte{10, 255, 0, number}),
		UserNet: netip.AddrFrom4([4]byte{10, 0, 0, number}),
	} {
		a := swarm.NetworkAttachment{Addresses: []netip.Prefix{netip.PrefixFrom(addr, 24)}}
		a.Network.ID = network
		t.NetworksAttachments = append(t.NetworksAttachments, a)
	}
	return t
}

// Change commits a transaction.
func (w *Cluster) Change(fn func(*store.Tx)) {
	w.T.Helper()
	storetest.Do(w.T, w.Store, w.Proposer, fn)
}

// Add stores a task.
func (w *Cluster) Add(t *store.Task) {
	w.T.Helper()
	w.Change(func(tx *store.Tx) { tx.Create(t) })
}

// Set changes the states of a task.
func (w *Cluster) Set(id string, state, desired swarm.TaskState) {
	w.T.Helper()
	w.Change(func(tx *store.Tx) {
		t := *tx.Task(id)
		t.Status.State, t.DesiredState = state, desired
		tx.Update(&t)
	})
}

// Index returns the index of the last commit.
func (w *Cluster) Index() (i uint64) {
	w.Store.View(func(v *store.View) { i = v.Index() })
	return i
}

// Node returns a stored node, or nil.
func (w *Cluster) Node(id string) *store.Node {
	var out *store.Node
	w.Store.View(func(v *store.View) { out = v.Node(id) })
	return out
}

// Task returns a stored task, or nil.
func (w *Cluster) Task(id string) (t *store.Task) {
	w.Store.View(func(v *store.View) { t = v.Task(id) })
	return t
}

// LocalNetwork returns a network that each node creates itself.
func LocalNetwork(id string, attachable bool) *store.Network {
	n := &store.Network{Ready: true}
	n.ID, n.Spec.Name, n.Spec.Attachable = id, id+"-net", attachable
	n.Spec.DriverConfiguration, n.Spec.ConfigFrom = &swarm.Driver{Name: "macvlan"}, &api.ConfigReference{Network: "cfg"}
	return n
}
