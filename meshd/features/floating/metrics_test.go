package floating_test

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/features/floating"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	addresses "github.com/meshd/meshd/overlay/floating"
)

func TestMetrics(t *testing.T) {
	s, p := storetest.New()
	storetest.Create(t, s, p, &store.Cluster{},
		&store.Address{Address: addresses.Address{ID: "a", Addr: netip.MustParseAddr("192.0.2.10")}, Moves: 3},
		&store.Address{Address: addresses.Address{ID: "b", Addr: netip.MustParseAddr("192.0.2.11")}, Pending: true})
	got := apitest.Metrics(t, floating.Feature(nil), s)
	for _, line := range []string{
		`meshd_address_held{address="192.0.2.10"} 0`, `meshd_address_standby_nodes{address="192.0.2.10"} 0`,
		`meshd_address_moves_total{address="192.0.2.10"} 3`,
	} {
		if !strings.Contains(got, line+"\n") {
			t.Errorf("missing: %s", line)
		}
	}
	if strings.Contains(got, "192.0.2.11") {
		t.Error("an address that is being created has metrics")
	}
}
