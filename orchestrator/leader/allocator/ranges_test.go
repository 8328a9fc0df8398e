package allocator

import (
	"net/netip"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/ranges"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestSecondAddressesAreNotAllocated(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.create(newNetwork("front", "10.7.0.0/29"))
		cl.service("vpn", []string{"id-front"})
		cl.setLabel("vpn", label.Ranges, "10.7.0.3,10.7.0.4/31,10.0.0.0/8")
		cl.service("web", []string{"front"})
		cl.setLabel("web", label.VIP, "10.7.0.4")
		cl.expectVIPs("web", "10.7.0.6/29")
		cl.view(func(v *store.View) {
			if CheckVIPs(v, "web", &v.Service("web").Spec) == nil {
				t.Error("a second address is accepted as a virtual IP")
			}
			for prefix, free := range map[string]bool{"10.7.0.1/32": false, "10.7.0.2/31": false, "10.7.0.3/32": true, "10.7.0.7/32": false} {
				if err := CheckSecondAddrs(v, ranges.Range{Network: v.Network("id-front"), Prefix: netip.MustParsePrefix(prefix)}); (err == nil) != free {
					t.Errorf("%s: %v, want free: %t", prefix, err, free)
				}
			}
		})
		cl.tasks("vpn", 1, 1)
		before := cl.count(swarm.TaskStatePending)
		cl.setLabel("vpn", label.Ranges, "10.7.0.4/31")
		if after := cl.count(swarm.TaskStatePending); before != 0 || after != 1 {
			t.Errorf("%d tasks have addresses while the network is full, and %d afterwards, want 0 and 1", before, after)
		}
	})
}
