package policyfilter

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables/expr"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
	"github.com/meshd/meshd/overlay/policy"
)

// chainRouted decides about the connections that bridge.EdgeTable has marked as routed. One of their addresses is in no set, so this chain
// applies the router's side for it, and leaves the other side to the chain across.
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
	return slices.Concat(rule.RoutedOn(r.VNI), rule.Compare(end, expr.CmpOpEq, r.Prefix), rule.NotIn(end, setKnown))
}

// addRouted fills chainRouted. The chains of the workloads exist by then.
func (c policyCompiler) addRouted() {
	routed := c.AddChain(chainRouted)
	for _, r := range c.routes {
		routed.Add(r.match(c.source), rule.IsIn(c.destination, setKnown), rule.GoTo(c.addRouter(r, mapTo)))
		routed.Add(r.match(c.destination), rule.IsIn(c.source, setKnown), rule.GoTo(c.addRouter(r, mapFrom)))
	}
	routed.Add(rule.Drop())
}

// addRouter returns the name of a chain that does for a side of a router what the sets do for other addresses.
func (c policyCompiler) addRouter(r ownedRoute, index string) string {
	chain := c.AddChain(fmt.Sprintf("router_%s_%x", index, fingerprint(r.owner.ID)))
	p := r.owner.Policy
	if p.Closed() && !p.Audit {
		chain.Add(rule.Jump(chainStrict))
	}
	if side := c.Sets[index].Elements[string(r.Via.AsSlice())]; side != "" {
		chain.Add(rule.Jump(side))
	}
	chain.Add(rule.Jump(string(across)))
	if p.Audit {
		chain.Add(rule.NotIn(c.source, setAudited), rule.NotIn(c.destination, setAudited), rule.GoTo(eventKind{across, false}.name()))
	}
	return chain.Name
}

// allowRouted extends a rule that names a router to its ranges.
func (c policyCompiler) allowRouted(chain *table.Chain, s workloadSide, allow policy.Rule) {
	for _, r := range c.routes {
		if s.direction == across && (allow.Peer == nameOf(r.owner) || allow.Peer == stackOf(r.owner)) {
			chain.Add(c.matchPorts(allow.Ports), r.match(s.far), rule.Return())
		}
	}
}

// routeLikeConnection: meta mark set ct mark.
func routeLikeConnection() []expr.Any {
	return []expr.Any{&expr.Ct{Key: expr.CtKeyMARK, Register: rule.Register}, &expr.Meta{Key: expr.MetaKeyMARK, Register: rule.Register, SourceRegister: true}}
}

// addressOf describes one end of a connection. An address of a range counts as one of its router.
func (f *Filter) addressOf(end, other netip.Addr) policy.Address {
	a, known := f.addresses[end]
	if !known {
		a = f.addresses[f.state.Router(f.addresses[other].VNI, end)]
		a.Addr = end
	}
	return a
}
