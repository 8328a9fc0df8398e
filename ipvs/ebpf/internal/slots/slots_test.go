package slots

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/meshd/meshd/ipvs"
)

func manyBackends(n int, weight func(i int) uint16) []ipvs.Backend {
	out := make([]ipvs.Backend, n)
	for i := range out {
		out[i] = ipvs.Backend{Addr: netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)}), Weight: weight(i)}
	}
	return out
}

// Every node recomputes the slots of each service often. The weights of a few nodes must not make that take minutes.
func TestSlotsOfManyBackends(t *testing.T) {
	for name, weight := range map[string]func(int) uint16{
		"without weights": func(int) uint16 { return 1 },
		"with weights":    func(i int) uint16 { return ipvs.MaxWeight - uint16(i%2) },
	} {
		const backends = 50_000
		began := time.Now()
		slots := Of(ipvs.Service{Backends: manyBackends(backends, weight)})
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("%s: %v", name, took)
		}
		seen := map[netip.Addr]bool{}
		for _, s := range slots {
			seen[s.Addr] = true
		}
		if len(seen) != backends || len(slots) > backends+maxSlots {
			t.Errorf("%s: %d of %d backends have %d slots", name, len(seen), backends, len(slots))
		}
	}
}

func TestInterleaveIsEven(t *testing.T) {
	for _, c := range []struct {
		weights []uint16
		want    string
	}{
		{[]uint16{1, 1, 1}, "[0 1 2]"},
		{[]uint16{6, 6}, "[0 1]"},
		{[]uint16{4, 2, 2}, "[0 1 0 2]"},
		{[]uint16{3, 1}, "[0 0 1 0]"},
		{[]uint16{4, 1, 1, 1, 1}, "[0 1 0 2 0 3 0 4]"},
	} {
		got := fmt.Sprint(interleave(manyBackends(len(c.weights), func(i int) uint16 { return c.weights[i] })))
		if got != c.want {
			t.Errorf("weights %v: turns %s, want %s", c.weights, got, c.want)
		}
	}
}
