// Package slots converts a service's balancing algorithm and backend weights into the list of backends from which the
// eBPF programs choose.
package slots

import (
	"slices"

	"github.com/meshd/meshd/ipvs"
)

// Of returns the slots that the programs choose from with equal probability. A backend gets slots in proportion
// to its weight, except with LeastConn, which compares connections by weight.
func Of(s ipvs.Service) []ipvs.Backend {
	backends := s.Choosable()
	var order []int
	switch {
	case s.Algorithm == ipvs.Maglev && s.Table != ipvs.NoTable:
		order = maglevTable(s, backends)
	case s.Algorithm == ipvs.LeastConn:
		for i := range backends {
			order = append(order, i)
		}
	default:
		order = interleave(backends)
	}
	out := make([]ipvs.Backend, 0, len(order))
	for _, i := range order {
		out = append(out, backends[i])
	}
	return out
}

// maglevTable returns the same table for all ports of a group, so that nodes agree whichever port a client calls first.
func maglevTable(s ipvs.Service, backends []ipvs.Backend) []int {
	if s.AffinityGroup != 0 {
		backends = slices.Clone(backends)
		for i := range backends {
			backends[i].Port = 0
		}
	}
	return s.Table.Fill(backends)
}

// maxSlots is the maximum number of slots of a service, unless it has more backends. With higher weights, the shares
// of connections are rounded.
const maxSlots = 1 << 16

// shares returns how many slots each backend gets, and their sum.
func shares(backends []ipvs.Backend) (of []int, total int) {
	sum, divisor := 0, 0
	for _, b := range backends {
		w := int(max(b.Weight, 1))
		sum, divisor = sum+w, gcd(divisor, w)
	}
	of = make([]int, len(backends))
	for i, b := range backends {
		if of[i] = int(max(b.Weight, 1)) / divisor; sum/divisor > maxSlots {
			of[i] = max(1, int(b.Weight)*maxSlots/sum)
		}
		total += of[i]
	}
	return of, total
}

// interleave returns indexes of backends. Each one occurs as often as it has slots, evenly distributed.
func interleave(backends []ipvs.Backend) []int {
	of, total := shares(backends)
	alike, before := map[int]int{}, map[int]int{} // numbers of backends, by slot count
	for _, n := range of {
		alike[n]++
	}
	type turn struct{ at, backend int }
	order := make([]turn, 0, total)
	for i, n := range of {
		// Backends with the same slot count n alternate. The k-th slot is at (k + the backend's relative position among them) / n of the list.
		for k := range n {
			order = append(order, turn{(2*(k*alike[n]+before[n]) + 1) * total / (2 * n * alike[n]), i})
		}
		before[n]++
	}
	slices.SortStableFunc(order, func(a, b turn) int { return a.at - b.at })
	out := make([]int, len(order))
	for i, t := range order {
		out[i] = t.backend
	}
	return out
}

func gcd(a, b int) int {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}
