package policyfilter

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
	"github.com/meshd/meshd/overlay/policy"
)

// policyCompiler turns a state into a table. Each closed side of a workload has a chain for each direction, which returns if a rule matches. Rules
// name the sets of peers, so a new task changes only elements of sets.
type policyCompiler struct {
	*policyTable
	ingress uint32
	// restricted has the narrowest range first.
	restricted []netip.Prefix
	// local are the services, containers and stacks with a container on this node.
	local  map[policy.Peer]bool
	routes []ownedRoute
}

func compilePolicy(s policy.State, grants []policy.Grant, v6 bool, resolver uint16) *policyTable {
	c := policyCompiler{policyTable: newPolicyTable(v6, resolver), ingress: s.IngressVNI, local: map[policy.Peer]bool{}}
	c.restricted = slices.DeleteFunc(slices.Clone(s.Restricted), func(p netip.Prefix) bool { return !c.has(p.Addr()) })
	slices.SortStableFunc(c.restricted, func(a, b netip.Prefix) int { return b.Bits() - a.Bits() })
	c.routes = c.ownedRoutes(s)
	for _, a := range s.Gateways {
		c.put(setGateways, a, "")
	}
	for _, a := range slices.Concat(s.Gateways, s.Nodes) {
		c.put(setNodes, a, "")
	}
	for _, w := range s.Workloads {
		if slices.ContainsFunc(w.Addresses, func(a policy.Address) bool { return a.Local }) {
			c.local[nameOf(w)], c.local[stackOf(w)] = true, true
		}
	}
	for _, w := range s.Workloads {
		c.addWorkload(w)
	}
	for _, w := range s.Workloads { // all rules have added their sets by now
		for _, set := range []string{peerSet(nameOf(w)), peerSet(stackOf(w))} {
			for _, a := range w.Addresses {
				c.put(set, a.Addr, "")
			}
		}
	}
	c.addRouted()
	for _, g := range grants {
		c.put(grantSet(g.Workload, g.Ports), g.Addr, "")
	}
	return c.policyTable
}

func nameOf(w *policy.Workload) policy.Peer  { return policy.Peer{Kind: w.Kind, Name: w.Name} }
func stackOf(w *policy.Workload) policy.Peer { return policy.Peer{Kind: policy.Stack, Name: w.Stack} }

// fingerprint returns 16 bytes that stand for a text. It is the same in every process, so a restart changes no rule.
func fingerprint(text string) string {
	sum := sha256.Sum256([]byte(text))
	return string(sum[:16])
}

// peerSet returns the name of the set with the addresses of a service, a container, a device or a stack. It exists if a rule needs it.
func peerSet(p policy.Peer) string {
	return fmt.Sprintf("peer_%x", fingerprint(string(p.Kind)+"/"+p.Name))
}

// grantSet returns the name of the set with the addresses that a workload may reach on some ports.
func grantSet(workload string, p policy.Ports) string {
	return fmt.Sprintf("granted_%x_%d_%d_%d", fingerprint(workload), p.Protocol, p.First, p.Last)
}

// put adds an address of the table's IP version to a set, if that exists.
func (c policyCompiler) put(set string, a netip.Addr, value string) {
	if s := c.Sets[set]; s != nil && c.has(a) {
		s.Elements[string(a.AsSlice())] = value
	}
}

func (c policyCompiler) addWorkload(w *policy.Workload) {
	p := w.Policy
	for _, a := range w.Addresses {
		if !c.has(a.Addr) {
			continue
		}
		c.put(setKnown, a.Addr, "")
		if a.Local {
			c.put(setLocal, a.Addr, "")
		}
		if p.Audit {
			c.put(setAudited, a.Addr, "")
		} else if p.From.Closed || p.To.Closed {
			c.put(setGuarded, a.Addr, "")
		}
		out, in := across, across
		if a.VNI == c.ingress {
			c.put(setIngress, a.Addr, "")
			out, in = outward, inward
		}
		c.addSide(a.Addr, workloadSide{w, p.To, out, mapTo, c.destination})
		c.addSide(a.Addr, workloadSide{w, p.From, in, mapFrom, c.source})
	}
}

// workloadSide is a side of a workload in one direction.
type workloadSide struct {
	workload *policy.Workload
	policy.Side
	direction direction
	// index is the map that leads to its chain.
	index string
	// far loads the address of the other end.
	far *expr.Payload
}

// addSide maps an address to the chain of a side, if that can refuse anything.
func (c policyCompiler) addSide(a netip.Addr, s workloadSide) {
	enforced, restricted := s.Closed && !s.workload.Policy.Audit, s.direction == outward && len(c.restricted) > 0
	if !enforced && !restricted {
		return
	}
	name := fmt.Sprintf("%s_%s_%x", s.index, s.direction, fingerprint(s.workload.ID))
	c.put(s.index, a, name)
	if c.Chains[name] != nil {
		return
	}
	chain := c.AddChain(name)
	if restricted {
		c.addRestricted(chain, s)
	}
	if !enforced {
		return
	}
	match := c.matchExternal
	if s.direction == across {
		match = c.matchWorkload
	}
	for _, r := range s.Rules {
		if peer, possible := match(s, r); possible {
			chain.Add(c.matchPorts(r.Ports), peer, rule.Return())
		}
		c.allowRouted(chain, s, r)
	}
	chain.Add(rule.GoTo(s.direction.refusal()))
}

func (c policyCompiler) addRestricted(chain *table.Chain, s workloadSide) {
	for _, p := range c.restricted {
		for _, r := range s.Rules {
			if r.Peer.Kind == policy.Range && r.Peer.Range.Bits() >= p.Bits() && p.Overlaps(r.Peer.Range) {
				chain.Add(c.matchPorts(r.Ports), rule.Within(r.Peer.Range, rule.Destination), rule.Return())
			}
		}
		chain.Add(rule.Within(p, rule.Destination), rule.GoTo(outward.refusal()))
	}
}

// matchWorkload matches the peer of a rule on an overlay network. possible is false if no connection of this node can match.
func (c policyCompiler) matchWorkload(s workloadSide, r policy.Rule) (match []expr.Any, possible bool) {
	switch r.Peer.Kind {
	case policy.Service, policy.Container, policy.Device, policy.Stack:
	default:
		return nil, r.Peer.Kind == policy.Any
	}
	if !c.local[nameOf(s.workload)] && !c.local[r.Peer] {
		return nil, false
	}
	name := peerSet(r.Peer)
	if c.Sets[name] == nil {
		c.AddSet(nftables.Set{Name: name, KeyType: c.addrType})
	}
	return rule.IsIn(s.far, name), true
}

// matchExternal is like matchWorkload, for the ingress network.
func (c policyCompiler) matchExternal(s workloadSide, r policy.Rule) (match []expr.Any, possible bool) {
	switch kind := r.Peer.Kind; {
	case kind == policy.Range:
		return rule.Compare(s.far, expr.CmpOpEq, r.Peer.Range), c.has(r.Peer.Range.Addr())
	case kind == policy.Node || kind == policy.Proxy:
		return rule.IsIn(s.far, setNodes), true
	case kind == policy.Outside && s.direction == outward:
		return rule.NotIn(s.far, setNodes), true
	case kind == policy.Name && s.direction == outward:
		name := grantSet(s.workload.ID, r.Ports)
		if c.Sets[name] != nil {
			return nil, false // names with the same ports share a rule
		}
		c.AddSet(nftables.Set{Name: name, KeyType: c.addrType})
		return rule.IsIn(s.far, name), true
	default:
		return nil, kind == policy.Any || kind == policy.Outside
	}
}

func (c policyCompiler) matchPorts(p policy.Ports) []expr.Any {
	switch p.Protocol {
	case 0:
		return nil
	case policy.ICMP:
		number, _, _ := rule.Prohibition(c.v6)
		return rule.Protocol(number)
	default:
		return append(rule.Protocol(byte(p.Protocol)), rule.Transport(rule.DestinationPort, 2), &expr.Range{
			Op: expr.CmpOpEq, Register: rule.Register, FromData: binaryutil.BigEndian.PutUint16(p.First), ToData: binaryutil.BigEndian.PutUint16(p.Last),
		})
	}
}
