package ebpf

import (
	"fmt"
	"maps"
	"net/netip"
	"testing"

	"github.com/meshd/meshd/ipvs"
)

// sessions sends a datagram from each of 600 ports of one client, and returns their backends.
func (r *rig) sessions() map[int]netip.AddrPort {
	out := map[int]netip.AddrPort{}
	for port := 20000; port < 20600; port++ {
		out[port] = r.underlay(udp(fmt.Sprint("198.51.100.9:", port), nodeA+":8080", "x")).dst
	}
	return out
}

func TestHashKeepsUDPSessions(t *testing.T) {
	for _, table := range []ipvs.Table{ipvs.NoTable, ipvs.SmallTable, ipvs.MediumTable} {
		t.Run(fmt.Sprint(table), func(t *testing.T) {
			r := newRig(t)
			state := publishedState(nodeA, ipvs.UDP, backend("10.1.0.2"), backend("10.1.0.3"), weighted("10.1.0.4", 2))
			r.set(state)
			random := r.sessions()
			r.restart()
			state.Services[0].Algorithm, state.Services[0].Table = ipvs.Maglev, table
			r.set(state)
			r.want("the sessions from before the hash to stay", maps.Equal(random, r.sessions()))

			forget := func() {
				r.pass(3600)
				r.sweep()
				r.want("no entries", len(r.entries()) == 0)
			}
			forget()
			hashed, shares := r.sessions(), map[string]int{}
			for _, b := range hashed {
				shares[b.Addr().String()]++
			}
			if min(shares["10.1.0.2"], shares["10.1.0.3"]) < 120 || shares["10.1.0.4"] < 260 {
				t.Errorf("got the shares %v, want about 150, 150 and 300", shares)
			}
			forget()
			r.restart()
			held, err := r.b.Held()
			r.want("the maps to have the table", err == nil && held.Services[0].Table == table)
			r.set(state)
			r.want("sessions without entries to stay", maps.Equal(hashed, r.sessions()))
		})
	}
}
