package dispatcher

import (
	"context"
	"net/netip"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// testCluster is the store of a small cluster. It has the mesh network, a user network, a service
// "web" that publishes a port, and a service "db" that does not.
type testCluster struct {
	t        *testing.T
	store    *store.Store
	proposer *storetest.Proposer
}

// IDs of the networks of a testCluster.
const meshNet, userNet = "mesh000000000000000000000", "user000000000000000000000"

func newTestCluster(t *testing.T) *testCluster {
	w := &testCluster{t: t}
	w.store, w.proposer = storetest.New()
	w.change(func(tx *store.Tx) {
		tx.Create(&store.Cluster{})
		tx.Create(network(meshNet, 4096, "10.255.0.0/16", true))
		tx.Create(network(userNet, 4097, "10.0.0.0/24", false))
		for _, id := range []string{"n1", "n2", "n3"} {
			n := &store.Node{Node: swarm.Node{ID: id}}
			n.Status.State = swarm.NodeStateReady
			tx.Create(n)
		}
		web := service("web", userNet)
		web.Endpoint.Ports = []swarm.PortConfig{
			{Protocol: "tcp", TargetPort: 80, PublishedPort: 8080, PublishMode: swarm.PortConfigPublishModeIngress},
			{Protocol: "tcp", TargetPort: 81, PublishedPort: 8081, PublishMode: swarm.PortConfigPublishModeHost},
		}
		web.Endpoint.VirtualIPs = []swarm.EndpointVirtualIP{
			{NetworkID: userNet, Addr: netip.MustParsePrefix("10.0.0.2/24")},
			{NetworkID: meshNet, Addr: netip.MustParsePrefix("10.255.0.2/16")},
		}
		tx.Create(web)
		tx.Create(service("db", userNet))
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

func network(id string, vni uint32, subnet string, mesh bool) *store.Network {
	prefix := netip.MustParsePrefix(subnet)
	n := &store.Network{VNI: vni, Ready: true}
	n.ID, n.Spec.Name, n.Spec.Ingress = id, strings.TrimRight(id, "0")+"-net", mesh
	n.IPAMOptions = &swarm.IPAMOptions{Configs: []swarm.IPAMConfig{{Subnet: prefix, Gateway: prefix.Addr().Next()}}}
	return n
}

func service(id, network string) *store.Service {
	s := &store.Service{SpecVersion: 1}
	s.ID, s.Spec.Name = id, id
	s.Spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: network, Aliases: []string{id + "-alias"}}}
	return s
}

// task returns a task on the mesh network and the user network. number is part of its addresses.
func task(id, service, node string, number byte, state swarm.TaskState) *store.Task {
	t := &store.Task{SpecVersion: 1}
	t.ID, t.ServiceID, t.NodeID, t.Slot = id, service, node, int(number)
	t.Status.State, t.DesiredState = state, swarm.TaskStateRunning
	for network, addr := range map[string]netip.Addr{
		meshNet: netip.AddrFrom4([4]byte{10, 255, 0, number}),
		userNet: netip.AddrFrom4([4]byte{10, 0, 0, number}),
	} {
		a := swarm.NetworkAttachment{Addresses: []netip.Prefix{netip.PrefixFrom(addr, 24)}}
		a.Network.ID = network
		t.NetworksAttachments = append(t.NetworksAttachments, a)
	}
	return t
}

func (w *testCluster) change(fn func(*store.Tx)) {
	w.t.Helper()
	err := store.Transact(context.Background(), w.store, w.proposer, func(tx *store.Tx) error {
		fn(tx)
		return nil
	})
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *testCluster) add(t *store.Task) {
	w.t.Helper()
	w.change(func(tx *store.Tx) { tx.Create(t) })
}

func (w *testCluster) set(id string, state, desired swarm.TaskState) {
	w.t.Helper()
	w.change(func(tx *store.Tx) {
		t := *tx.Task(id)
		t.Status.State, t.DesiredState = state, desired
		tx.Update(&t)
	})
}

func (w *testCluster) index() (i uint64) {
	w.store.View(func(v *store.View) { i = v.Index() })
	return i
}

func (w *testCluster) node(id string) *store.Node {
	var out *store.Node
	w.store.View(func(v *store.View) { out = v.Node(id) })
	return out
}
