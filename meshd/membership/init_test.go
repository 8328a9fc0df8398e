package membership

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/eventually"
)

func TestSettingsOfInitAndJoin(t *testing.T) {
	t.Parallel()
	m, worker := newTestMachine(t), newTestMachine(t)
	data := map[*testMachine]string{}
	for _, machine := range []*testMachine{m, worker} {
		data[machine], _, _ = strings.Cut(newTestMachine(t).addr, ":") // an address that no other test uses
	}
	r := swarm.InitRequest{
		ListenAddr: m.addr, AdvertiseAddr: m.addr, DataPathAddr: data[m], DataPathPort: 24790, Availability: swarm.NodeAvailabilityDrain,
		DefaultAddrPool: []netip.Prefix{netip.MustParsePrefix("10.44.0.0/16")}, SubnetSize: 26,
	}
	r.Spec.CAConfig.NodeCertExpiry = 2 * time.Hour
	if _, err := m.Init(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	join := swarm.JoinRequest{
		ListenAddr: worker.addr, AdvertiseAddr: worker.addr, DataPathAddr: data[worker], RemoteAddrs: []string{m.addr}, Availability: r.Availability,
	}
	m.view(func(v *store.View) { join.JoinToken = v.Cluster().JoinTokens.Worker })
	if err := worker.Join(t.Context(), join); err != nil {
		t.Fatal(err)
	}
	for machine, addr := range data {
		rec := machine.Node().Record()
		if rec.ListenAddr != machine.addr || rec.AdvertiseAddr.String() != machine.addr || machine.Ports().DataPath != 24790 {
			t.Errorf("the node has %+v and the ports %+v", rec, machine.Ports())
		}
		if left := time.Until(machine.Node().Keeper.NotAfter()); left < time.Hour || left > 3*time.Hour {
			t.Errorf("the certificate lasts for %v, want 2h", left)
		}
		eventually.True(t, "the node is drained and has its data address", func() (ok bool) {
			m.view(func(v *store.View) {
				n := v.Node(rec.NodeID)
				ok = n.DataAddr.String() == addr && n.Spec.Availability == r.Availability
			})
			return ok
		})
	}
	manager := m.Node().Manager
	err := store.Transact(t.Context(), manager.Store(), manager, func(tx *store.Tx) error {
		tx.Create(&store.Network{Network: swarm.Network{ID: "net", Spec: swarm.NetworkSpec{DriverConfiguration: &swarm.Driver{Name: "overlay"}}}})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	var n *store.Network
	eventually.True(t, "the network has a subnet", func() bool {
		m.view(func(v *store.View) { n = v.Network("net") })
		return n.Ready
	})
	if got := n.IPAMOptions.Configs[0].Subnet; got.Bits() != 26 || !got.Overlaps(r.DefaultAddrPool[0]) {
		t.Errorf("the subnet is %v, want a /26 of the pool", got)
	}
	for want, port := range []uint32{0, 4800} {
		_, err := m.Init(t.Context(), swarm.InitRequest{ForceNewCluster: true, SubnetSize: 24, DataPathPort: port})
		if got := m.Status().Warnings; err != nil || len(got) != want {
			t.Errorf("recovery with the port %v: %v and the warnings %q, want %d", port, err, got, want)
		}
	}
}
