package enforce

import (
	"cmp"
	"iter"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/overlay/policy"
)

// place is an address on a network.
type place struct {
	vni  uint32
	addr netip.Addr
}

func placeOf(a policy.Address) place { return place{a.VNI, a.Addr} }

// Needed reports whether a state can refuse or audit a connection.
func Needed(s policy.State) bool {
	return slices.ContainsFunc(s.Workloads, func(w *policy.Workload) bool { return limited(s, w) })
}

func limited(s policy.State, w *policy.Workload) bool {
	return w.Policy.Closed() || len(s.Restricted) > 0
}

// find returns the workload with an ID, or nil, and its position in the state.
func find(s policy.State, id string) (*policy.Workload, int) {
	i, found := slices.BinarySearchFunc(s.Workloads, id, func(w *policy.Workload, id string) int { return cmp.Compare(w.ID, id) })
	if !found {
		return nil, i
	}
	return s.Workloads[i], i
}

// locals returns the addresses of this node's containers, with their workloads.
func locals(s policy.State) iter.Seq2[policy.Address, *policy.Workload] {
	return func(yield func(policy.Address, *policy.Workload) bool) {
		for _, w := range s.Workloads {
			for _, a := range w.Addresses {
				if a.Local && !yield(a, w) {
					return
				}
			}
		}
	}
}

func withAddresses(w *policy.Workload, addresses []policy.Address) *policy.Workload {
	out := *w
	out.Addresses = addresses
	return &out
}

// without returns a workload without some addresses.
func without(w *policy.Workload, drop func(policy.Address) bool) *policy.Workload {
	if !slices.ContainsFunc(w.Addresses, drop) {
		return w
	}
	return withAddresses(w, slices.DeleteFunc(slices.Clone(w.Addresses), drop))
}

// LocalPart returns the part of a state that is about this node's containers.
func LocalPart(s policy.State) policy.State {
	all := s.Workloads
	s.Workloads = nil
	for _, w := range all {
		if slices.ContainsFunc(w.Addresses, func(a policy.Address) bool { return a.Local }) {
			s.Workloads = append(s.Workloads, without(w, func(a policy.Address) bool { return !a.Local }))
		}
	}
	return s
}

// transition returns a state that tracks all connections that next tracks, but still allows those that old has not tracked. It is in the
// filter while these are adopted, so that none that is opened meanwhile is missed. needed is false if there can be no such connection.
func transition(old, next policy.State) (step policy.State, needed bool) {
	first := len(old.Workloads) == 0
	ranges := slices.ContainsFunc(next.Restricted, func(p netip.Prefix) bool { return !slices.Contains(old.Restricted, p) })
	step = next
	step.Restricted, step.Workloads = old.Restricted, slices.Clone(next.Workloads)
	for i, w := range next.Workloads {
		was, _ := find(old, w.ID)
		if first {
			was = &policy.Workload{}
		}
		if was == nil { // it has no connections yet
			continue
		}
		from, to := !was.Policy.From.Closed && w.Policy.From.Closed, !was.Policy.To.Closed && w.Policy.To.Closed
		if !from && !to && !ranges {
			continue
		}
		lenient := *w
		lenient.Policy.From, lenient.Policy.To = tracking(was.Policy.From, w.Policy.From), tracking(was.Policy.To, w.Policy.To)
		step.Workloads[i], needed = &lenient, true
	}
	return step, needed
}

// tracking returns a side of a transition.
func tracking(old, next policy.Side) policy.Side {
	if old.Closed && next.Closed {
		return next
	}
	return policy.Side{Closed: true, Rules: append(slices.Clip(next.Rules), policy.Rule{Peer: policy.Peer{Kind: policy.Any}})}
}
