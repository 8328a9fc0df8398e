package dashboard

import (
	"net/netip"
	"testing"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func TestAddressWithoutHolder(t *testing.T) {
	s, p := storetest.New()
	a := &store.Address{}
	a.Addr = netip.MustParseAddr("2001:db8::10")
	storetest.Create(t, s, p, &store.Cluster{Level: store.Capability})
	storetest.Create(t, s, p, a)
	s.View(func(v *store.View) {
		for leader, want := range map[string]string{"n1": "down", "": "unknown"} {
			object := Reader{View: v, Leader: leader}.Object(clusterKeys(v)[1])
			if got, _ := object.(Address); got.State != want {
				t.Errorf("with leader %q: got %+v, want %s", leader, got, want)
			}
		}
	})
}
