package allocator

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
)

// nodeLocalNetwork returns a network that each node creates itself.
func nodeLocalNetwork(name string, subnets ...string) *store.Network {
	n := newNetwork(name, subnets...)
	n.Spec.DriverConfiguration, n.Ready = &swarm.Driver{Name: "bridge"}, true
	return n
}

func TestNodeLocalNetworksGetNoAddresses(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.create(nodeLocalNetwork("br", "10.0.0.0/24"), newNetwork("ov"))
		cl.service("alone", []string{"id-br"}, swarm.PortConfig{TargetPort: 80, PublishMode: swarm.PortConfigPublishModeHost})
		cl.service("both", []string{"id-br", "id-ov"})
		cl.tasks("alone", 1, 2)
		cl.tasks("both", 1, 1)
		cl.view(func(v *store.View) {
			if n := v.Network("id-br"); n.VNI != 0 || n.IPAMOptions != nil || n.Error != "" {
				t.Errorf("the allocator changed the network: %+v", n)
			}
			if got := v.Network("id-ov").IPAMOptions.Configs[0].Subnet.String(); got != "10.0.1.0/24" {
				t.Errorf("the next network has subnet %s, want the one after the node-local network's", got)
			}
			if vips := v.Service("alone").Endpoint.VirtualIPs; len(vips) != 0 {
				t.Errorf("virtual addresses %v", vips)
			}
			if vips := v.Service("both").Endpoint.VirtualIPs; len(vips) != 1 || vips[0].NetworkID != "id-ov" {
				t.Errorf("virtual addresses on a node-local and an overlay network: %v", vips)
			}
			for _, task := range v.Tasks() {
				var on []string
				for _, a := range task.NetworksAttachments {
					on = append(on, a.Network.ID)
				}
				want := map[string]string{"alone": "", "both": "id-ingress id-ov"}[task.ServiceID]
				if got := strings.Join(on, " "); got != want || task.Status.State != swarm.TaskStatePending {
					t.Errorf("task of %s is %s, with addresses on %q, want on %q", task.ServiceID, task.Status.State, got, want)
				}
			}
		})
	})
}
