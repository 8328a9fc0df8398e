package nft

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables/expr"

	"github.com/meshd/meshd/overlay/policy"
)

// chainRouted decides about the connections that EdgeTable has marked as routed. One of their addresses is in no set, so this chain
// applies the router's side for it, and leaves the other side to the way across.
const chainRouted = "routed"

// ownedRoute is a route with the workload of its router.
type ownedRoute struct {
	policy.Route
	owner *policy.Workload
}

func (t *policyTable) ownedRoutes(s policy.State) (out []ownedRoute) {
	if len(s.Routes) == 0 {
		return nil
	}
	index := policy.NewIndex(s)
	for _, r := range s.Routes {
		if w := index.Owner(r.VNI, r.Via); w != nil && t.has(r.Via) {
			out = append(out, ownedRoute{r, w})
		}
	}
	return out
}

// match matches routed packets that have an address of the range at one end.
func (r ownedRoute) match(end *expr.Payload) []expr.Any {
	return slices.Concat(routedOn(r.VNI), within(r.Prefix, end.Offset, end.Offset), notIn(end, setKnown))
}

// addRouted fills chainRouted. The chains of the workloads exist by then.
func (c policyCompiler) addRouted() {
	routed := c.addChain(chainRouted)
	for _, r := range c.routes {
		routed.add(r.match(c.source), isIn(c.destination, setKnown), goTo(c.addRouter(r, mapTo)))
		routed.add(r.match(c.destination), isIn(c.source, setKnown), goTo(c.addRouter(r, mapFrom)))
	}
	routed.add(drop())
}

// addRouter returns the name of a chain that does for a side of a router what the sets do for other addresses.
func (c policyCompiler) addRouter(r ownedRoute, index string) string {
	chain := c.addChain(fmt.Sprintf("router_%s_%x", index, fingerprint(r.owner.ID)))
	p := r.owner.Policy
	if p.Closed() && !p.Audit {
		chain.add(jump(chainStrict))
	}
	if side := c.sets[index].elements[string(r.Via.AsSlice())]; side != "" {
		chain.add(jump(side))
	}
	chain.add(jump(string(across)))
	if p.Audit {
		chain.add(notIn(c.source, setAudited), notIn(c.destination, setAudited), goTo(eventKind{across, false}.name()))
	}
	return chain.Name
}

// allowRouted extends a rule that names a router to its ranges.
func (c policyCompiler) allowRouted(chain *wantedChain, s workloadSide, rule policy.Rule) {
	for _, r := range c.routes {
		if s.way == across && (rule.Peer == nameOf(r.owner) || rule.Peer == stackOf(r.owner)) {
			chain.add(c.matchPorts(rule.Ports), r.match(s.far), back())
		}
	}
}

// routeLikeConnection: meta mark set ct mark.
func routeLikeConnection() []expr.Any {
	return []expr.Any{&expr.Ct{Key: expr.CtKeyMARK, Register: register}, &expr.Meta{Key: expr.MetaKeyMARK, Register: register, SourceRegister: true}}
}

// addressOf describes one end of a connection. An address of a range counts as one of its router.
func (f *PolicyFilter) addressOf(end, other netip.Addr) policy.Address {
	a, known := f.addresses[end]
	if !known {
		a = f.addresses[f.state.Router(f.addresses[other].VNI, end)]
		a.Addr = end
	}
	return a
}
