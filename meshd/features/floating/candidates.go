package floating

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/floating"
)

// Unreported is the obstacle of a node that has yet to say whether it can hold an address.
const Unreported = "it has not reported on the address yet"

// Eligibility tells which nodes can hold an address. It is valid as long as its view.
type Eligibility struct {
	view        *store.View
	address     *store.Address
	constraints []placement.Constraint
}

// NewEligibility returns the Eligibility of an address, which need not be stored.
func NewEligibility(v *store.View, a *store.Address) Eligibility {
	constraints, _ := placement.ParseConstraints(a.Constraints) // the API has checked them
	return Eligibility{v, a, constraints}
}

// Excluded returns why a node must not hold the address, or "" if it may.
func (j Eligibility) Excluded(n *store.Node) string {
	switch i := placement.Unsatisfied(j.constraints, n); {
	case i >= 0:
		return "it does not satisfy " + j.constraints[i].String()
	case n.Stopping:
		return "it was shut down"
	case n.Spec.Availability == swarm.NodeAvailabilityDrain:
		return "it is drained"
	case n.Spec.Availability == swarm.NodeAvailabilityPause && n.ID != j.address.Last.Node:
		return "it is paused"
	}
	return ""
}

// Blocker returns why a node cannot take the address now, or "" if it can.
func (j Eligibility) Blocker(n *store.Node) string {
	if n == nil {
		return "it was removed"
	}
	if why := j.Excluded(n); why != "" {
		return why
	}
	switch s, reported := StatusOf(j.view, j.address, n.ID); {
	case !placement.Reached(n):
		return "it is down"
	case !reported:
		return Unreported
	default:
		return s.Problem
	}
}

// Successor returns the first candidate that could take the address from its holder, or nil if there is none.
func (j Eligibility) Successor() *store.Node {
	for _, id := range j.address.Candidates {
		if n := j.view.Node(id); id != j.address.Last.Node && j.Blocker(n) == "" {
			return n
		}
	}
	return nil
}

// The ranks of candidates, the best one first.
const (
	rankHolder = iota
	rankTarget
	rankAble
	// rankLapsed is a candidate that is down or has a problem. It stays while there is room, since it may recover without a quorum.
	rankLapsed
)

// rank returns the rank of a node, or false if it is no candidate.
func (j Eligibility) rank(n *store.Node) (int, bool) {
	switch a := j.address; {
	case j.Excluded(n) != "":
		return 0, false
	case n.ID == a.Last.Node: // also if it is down, because its kernel still answers while meshd restarts
		return rankHolder, true
	case n.ID == a.MoveTo:
		return rankTarget, true
	case j.Blocker(n) == "":
		if s, _ := StatusOf(j.view, a, n.ID); s.Claim.Newer(a.Last) { // it may have been replaced while it was cut off and took over
			return rankTarget, true
		}
		return rankAble, true
	default:
		return rankLapsed, slices.Contains(a.Candidates, n.ID)
	}
}

// spread chooses the candidates of one address after the other. The addresses of a node get different successors.
type spread struct {
	nodes []*store.Node
	// held counts the addresses of each node. heirs counts those that would pass from one node to another.
	held  map[string]int
	heirs map[[2]string]int
}

func newSpread(v *store.View, all []*store.Address) spread {
	s := spread{v.Nodes(), map[string]int{}, map[[2]string]int{}}
	for _, a := range all {
		s.held[a.Last.Node]++
	}
	return s
}

// candidates returns the candidates of the judge's address.
func (s spread) candidates(j Eligibility) (ids []string) {
	type candidate struct {
		*store.Node
		rank, load int
		// newcomer is 1 if the node is not a candidate yet, and otherwise 0.
		newcomer int
		hash     uint64
	}
	holder := j.address.Last.Node
	var all []candidate
	for _, n := range s.nodes {
		if rank, ok := j.rank(n); ok {
			hash := sha256.Sum256([]byte(j.address.ID + n.ID))
			c := candidate{Node: n, rank: rank, load: s.held[n.ID] + s.heirs[[2]string{holder, n.ID}], hash: binary.BigEndian.Uint64(hash[:])}
			if !slices.Contains(j.address.Candidates, n.ID) {
				c.newcomer = 1
			}
			all = append(all, c)
		}
	}
	// A working candidate stays, because only candidates find out whether their hook, link and data plane work.
	// A hash chooses among many nodes, since those with adjacent names often share a rack. Names make the order predictable.
	slices.SortFunc(all, func(a, b candidate) int {
		return cmp.Or(a.rank-b.rank, a.newcomer-b.newcomer, a.load-b.load, cmp.Compare(a.hash, b.hash))
	})
	all = all[:min(len(all), floating.MaxCandidates)]
	slices.SortStableFunc(all, func(a, b candidate) int {
		return cmp.Or(a.rank-b.rank, a.load-b.load, cmp.Compare(a.Hostname(), b.Hostname()))
	})
	for _, c := range all {
		ids = append(ids, c.ID)
	}
	if i := slices.IndexFunc(ids, func(id string) bool { return id != holder }); i >= 0 {
		s.heirs[[2]string{holder, ids[i]}]++
	}
	return ids
}
