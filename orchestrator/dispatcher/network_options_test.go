package dispatcher

import (
	"maps"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestNodesGetTheOptionsOfAnAllocatedNetwork(t *testing.T) {
	want := map[string]string{protocol.OptionMTU: "1400", protocol.OptionMulticast: "true"}
	n := &store.Network{}
	n.Spec.DriverConfiguration = &swarm.Driver{Options: want}
	n.DriverState.Options = map[string]string{"com.docker.network.driver.overlay.vxlanid_list": "4097"}
	if got := options(n); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
