package ebpf

import (
	"crypto/sha256"
	"encoding/binary"
	"math/bits"
	"net/netip"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/policy"
)

// content is a state in the form of the maps of bpf/rules.h.
type content struct {
	ingress uint32
	owners  map[datapath.EndpointKey]owner
	ranges  map[rangeKey]rangeValue
	rules   ruleSet
	grants  ruleSet
}

// compile leaves out the rules that cannot apply to a container of this node.
func compile(s policy.State, grants []policy.Grant) content {
	c := content{
		ingress: s.IngressVNI, grants: compileGrants(grants),
		owners: map[datapath.EndpointKey]owner{}, ranges: map[rangeKey]rangeValue{}, rules: ruleSet{},
	}
	here := map[policy.Peer]bool{{Kind: policy.Any}: true}
	var remote []*policy.Workload
	for _, w := range s.Workloads {
		if local := c.addOwner(w); !local {
			remote = append(remote, w)
			continue
		}
		here[nameOf(w)], here[stackOf(w)] = true, true
		c.addRules(w, func(p policy.Peer) bool { return p.Kind != policy.Range && p.Kind != policy.Name })
		c.addRanges(sideOf(w.ID, true), w.Policy.From.Rules, nil)
		c.addRanges(sideOf(w.ID, false), w.Policy.To.Rules, s.Restricted)
	}
	for _, w := range remote {
		c.addRules(w, func(p policy.Peer) bool { return here[p] })
	}
	for _, r := range s.Routes {
		var network side
		binary.NativeEndian.PutUint32(network[:], r.VNI)
		c.ranges[rangeKeyOf(network, r.Prefix)] = rangeValue{Peer: peer(datapath.AddrOf(r.Via))}
	}
	c.mark(s.Gateways, ownerGateway|ownerNode)
	c.mark(s.Nodes, ownerNode)
	return c
}

func compileGrants(grants []policy.Grant) ruleSet {
	set := ruleSet{}
	for _, g := range grants {
		set.add(sideOf(g.Workload, false), g.Addr.As16(), g.Ports)
	}
	return set
}

// addOwner adds the addresses of a workload, and reports whether one of them is local.
func (c content) addOwner(w *policy.Workload) (local bool) {
	o := owner{From: sideOf(w.ID, true), To: sideOf(w.ID, false), Name: peerOf(nameOf(w)), Stack: peerOf(stackOf(w))}
	flags := flag(w.Policy.From.Closed, ownerFromClosed) | flag(w.Policy.To.Closed, ownerToClosed) | flag(w.Policy.Audit, ownerAudit)
	for _, a := range w.Addresses {
		o.Flags = flags | flag(a.Local, ownerLocal)
		c.owners[datapath.EndpointKey{VNI: a.VNI, Addr: datapath.AddrOf(a.Addr)}] = o
		local = local || a.Local
	}
	return local
}

// mark sets flags of addresses on the ingress network.
func (c content) mark(addrs []netip.Addr, flags uint32) {
	for _, addr := range addrs {
		k := datapath.EndpointKey{VNI: c.ingress, Addr: datapath.AddrOf(addr)}
		o := c.owners[k]
		o.Flags |= flags
		c.owners[k] = o
	}
}

func (c content) addRules(w *policy.Workload, needed func(policy.Peer) bool) {
	add := func(s side, rules []policy.Rule) {
		for _, r := range rules {
			if needed(r.Peer) {
				c.rules.add(s, peerOf(r.Peer), r.Ports)
			}
		}
	}
	add(sideOf(w.ID, true), w.Policy.From.Rules)
	add(sideOf(w.ID, false), w.Policy.To.Rules)
}

// addRanges adds the rules for ranges. The kernel finds only the narrowest range of an address, so each range also gets the ports
// of those around it, up to the first restricted one.
func (c content) addRanges(s side, rules []policy.Rule, restricted []netip.Prefix) {
	ports, isRestricted := map[netip.Prefix][]policy.Ports{}, map[netip.Prefix]bool{}
	for _, p := range restricted {
		ports[p.Masked()], isRestricted[p.Masked()] = nil, true
	}
	for _, r := range rules {
		if p := r.Peer.Range.Masked(); r.Peer.Kind == policy.Range {
			ports[p] = append(ports[p], r.Ports)
		}
	}
	for p := range ports {
		v := rangeValue{Peer: peerOf(policy.Peer{Kind: policy.Range, Name: p.String()})}
		for length := p.Bits(); length >= 0 && v.Restricted == 0; length-- {
			around := netip.PrefixFrom(p.Addr(), length).Masked()
			for _, allowed := range ports[around] {
				c.rules.add(s, v.Peer, allowed)
			}
			v.Restricted = flag(isRestricted[around], 1)
		}
		c.ranges[rangeKeyOf(s, p)] = v
	}
}

func rangeKeyOf(s side, p netip.Prefix) rangeKey {
	subnet := datapath.SubnetKeyOf(p)
	return rangeKey{Bits: rangeBits + subnet.Bits, Side: s, V6: flag(p.Addr().Is6(), 1), Addr: subnet.Addr}
}

// ruleSet is the content of a map of rules, whose values mean nothing.
type ruleSet map[ruleKey]uint8

// add splits a range of ports into prefixes, of which there are at most 30.
func (set ruleSet) add(s side, p peer, ports policy.Ports) {
	k := ruleKey{Side: s, Peer: p, Protocol: uint16(ports.Protocol)}
	switch ports.Protocol {
	case 0:
		k.Bits = peerBits
		set[k] = 0
	case policy.ICMP:
		k.Bits = protocolBits
		set[k] = 0
	default:
		for port, last := uint32(ports.First), uint32(ports.Last); port <= last; {
			free := min(bits.TrailingZeros32(port), bits.Len32(last-port+1)-1)
			k.Bits, k.Port = portBits-uint32(free), portOf(uint16(port))
			set[k] = 0
			port += 1 << free
		}
	}
}

func nameOf(w *policy.Workload) policy.Peer  { return policy.Peer{Kind: w.Kind, Name: w.Name} }
func stackOf(w *policy.Workload) policy.Peer { return policy.Peer{Kind: policy.Stack, Name: w.Stack} }

// peerOf returns the identity of a peer. It is a hash, so that it does not depend on the rest of the state.
func peerOf(p policy.Peer) peer {
	switch p.Kind {
	case policy.Any:
		return peer{peerAny}
	case policy.Node, policy.Proxy:
		return peer{peerNode}
	case policy.Outside:
		return peer{peerOutside}
	default:
		sum := sha256.Sum256([]byte(string(p.Kind) + "/" + p.Name))
		return peer(sum[:])
	}
}

// sideOf returns the identity of one side of a workload's policy.
func sideOf(workload string, inbound bool) side {
	sum := sha256.Sum256(append([]byte(workload), byte(flag(inbound, 1))))
	return side(sum[:])
}

func flag(set bool, value uint32) uint32 {
	if set {
		return value
	}
	return 0
}
