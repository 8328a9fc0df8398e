package attachments

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// The store is locked while the managers compare a report with it, and a report may have 680
// containers on 64 networks each.
func TestWantedAddrsOfManyNetworks(t *testing.T) {
	w := dispatchertest.New(t)
	var on []swarm.NetworkAttachmentConfig
	var wanted, first []netip.Addr
	w.Change(func(tx *store.Tx) {
		on, wanted, first = nil, nil, nil
		for i := range protocol.MaxAttachedNetworks {
			id := fmt.Sprintf("n%dx", i)
			n := dispatchertest.Network(id, uint32(9000+i), fmt.Sprintf("10.%d.0.0/16", 10+i), false)
			n.IPAMOptions.Configs = append(n.IPAMOptions.Configs, swarm.IPAMConfig{Subnet: netip.MustParsePrefix(fmt.Sprintf("fd00:%x::/64", i))})
			tx.Create(n)
			on = append(on, swarm.NetworkAttachmentConfig{Target: id})
			v4, v6 := netip.AddrFrom4([4]byte{10, byte(10 + i), 0, 9}), netip.MustParseAddr(fmt.Sprintf("fd00:%x::9", i))
			first = append(first, v4, v6)
			wanted = append(wanted, v4, v6, v4.Next(), v6.Next())
		}
	})
	w.Store.View(func(v *store.View) {
		if got := wantedAddrs(v, on, wanted); !slices.Equal(got, first) {
			t.Errorf("got %v, want %v", got, first)
		}
		if n := testing.AllocsPerRun(1, func() { wantedAddrs(v, on, wanted) }); n > 100 {
			t.Errorf("%v allocations for %d networks and %d addresses", n, len(on), len(wanted))
		}
	})
}

func TestFindNetwork(t *testing.T) {
	w := dispatchertest.New(t)
	w.Change(func(tx *store.Tx) {
		for i, id := range []string{"abc1", "abc2", "abd", "abdx", "ef"} {
			n := dispatchertest.Network(id, uint32(9000+i), fmt.Sprintf("10.%d.0.0/16", 10+i), false)
			n.Spec.Name = "name-" + id
			tx.Create(n)
		}
	})
	w.Store.View(func(v *store.View) {
		for ref, want := range map[string]string{
			"abc1": "abc1", "abd": "abd", "name-abc2": "abc2", "abdx": "abdx", // in full
			"e":   "ef",
			"abc": "", "ab": "", "abc3": "", "zz": "", "": "", "name": "",
		} {
			got := ""
			if n := findNetwork(v, ref); n != nil {
				got = n.ID
			}
			if got != want {
				t.Errorf("%q: found %q, want %q", ref, got, want)
			}
		}
	})
}
