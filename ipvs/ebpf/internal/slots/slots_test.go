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

func hashed(backends []ipvs.Backend) []ipvs.Backend {
	return Of(ipvs.Service{Algorithm: ipvs.Maglev, Table: ipvs.TableFor(backends), Backends: backends})
}

func TestChosenTablesRespectWeights(t *testing.T) {
	for _, weights := range [][]uint16{{1}, {256}, {1, 4}, {256, 128}, {256, 1}, {255, 256}} {
		for _, n := range []int{1, 2, 3, 25, 26, 204, 205} {
			backends, sum := manyBackends(n, func(i int) uint16 { return weights[i%len(weights)] }), 0.0
			slots, got := hashed(backends), map[netip.Addr]float64{}
			for _, s := range slots {
				got[s.Addr]++
			}
			for _, b := range backends {
				sum += float64(b.Weight)
			}
			for _, b := range backends {
				if want := float64(len(slots)) * float64(b.Weight) / sum; got[b.Addr] < 0.95*want || got[b.Addr] > 1.05*want {
					t.Fatalf("%d backends with weights %v: %s has %v slots, want %.1f", n, weights, b.Addr, got[b.Addr], want)
				}
			}
		}
	}
}

func TestChosenTablesAreConsistent(t *testing.T) {
	for _, n := range []int{4, 20, 100} {
		backends := manyBackends(n+1, func(int) uint16 { return 1 })
		before, after, moved := hashed(backends[:n]), hashed(backends), 0
		for i := range before {
			if before[i] != after[i] {
				moved++
			}
		}
		if moved > len(before)/n+len(before)/10 {
			t.Errorf("one backend more than %d has moved %d of %d slots", n, moved, len(before))
		}
	}
}
