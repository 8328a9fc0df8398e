// Package userchain finds the rules in the iptables chain DOCKER-USER that treat meshd's tasks differently from
// Docker's containers.
//
// Docker calls the chain from FORWARD, for every packet from and to a container. Under meshd, the chain sees different
// packets:
//
//   - It sees only the first packet of a connection to a published port. It sees that packet in INPUT, while the
//     destination is still the node's address and the published port.
//   - A task's outbound connections pass through FORWARD, but come from another device and another subnet.
//   - Packets between tasks do not pass through the chain.
//
// The package traces each kind of packet through the chains, once as under Docker and once as under meshd. It evaluates
// the conditions on the container, and leaves the conditions on the remote machine open. A rule differs if it remains
// in only one of the two results. The package works only on the text of the rules, so that meshctl can check services
// that do not run yet.
package userchain

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
)

const name, input = "DOCKER-USER", "INPUT"

// Chain is DOCKER-USER in one table of a node.
type Chain struct {
	// Rules are those of this chain, of INPUT, and of the chains that they call, as "iptables -S" prints them.
	Rules []string
	// Called says that it is called for published ports. Forwarded says that all their packets pass FORWARD, as on a node without eBPF.
	Called    bool
	Forwarded bool `json:",omitempty"`
	// Local has the node's addresses, and the subnets of the engine's bridges.
	Local []netip.Prefix
	// NamedBridges are the engine's bridges whose names the user has chosen.
	NamedBridges []string `json:",omitempty"`
	// Tasks has the subnets from which tasks call other machines, and Restricted the ranges that they cannot reach.
	Tasks, Restricted []netip.Prefix `json:",omitempty"`
}

// Port is a published port. Protocol is "tcp" or "udp".
type Port struct {
	Protocol          string
	Published, Target uint32
}

// RulesIn returns Chain.Rules from the output of "iptables -S". Of bans that differ only in their source, it keeps the first.
func RulesIn(text string) (rules []string) {
	byChain := parse(slices.Collect(strings.Lines(text)))
	for chains := []string{name, input}; len(chains) > 0; chains = chains[1:] {
		previous := ""
		for _, r := range byChain[chains[0]] {
			kind := r.text
			if source := r.prefix("-s"); source.IsValid() && !source.Addr().IsPrivate() { // a private one may be a container's
				kind = strings.Replace(r.text, " -s "+r.option("-s"), " -s", 1)
			}
			if (!r.isOurs() || r.chain == name) && (kind != previous || !r.denies()) {
				rules = append(rules, r.text)
			}
			previous, chains = kind, append(chains, r.target)
		}
		delete(byChain, chains[0])
	}
	return rules
}

// Differing returns the rules that may decide about one of the ports in another way than under Docker, that have no effect on it, or
// that open it although INPUT closes it.
func (c Chain) Differing(ports []Port) []string {
	j := c.newJudge()
	for _, container := range j.containers() {
		for _, p := range ports {
			j.judgePort(container, p)
		}
	}
	return j.found
}

// DifferingForTasks returns the rules that may decide about the connections that a task opens in another way than about a container's.
func (c Chain) DifferingForTasks() []string {
	j := c.newJudge()
	for _, container := range j.containers() {
		j.compare(outgoing(container, "NEW"), outgoing(j.task, "NEW"))
		j.compare(outgoing(container, "ESTABLISHED", "SNAT"), outgoing(j.task, "ESTABLISHED", "SNAT"))
		j.compare(incoming(container), incoming(j.task))
	}
	j.judgeMarks()
	j.judgeRulesBetweenContainers()
	return j.found
}

// Destinations returns the ranges that some of Chain.Rules deny.
func Destinations(rules []string) (ranges []string) {
	for _, list := range parse(rules) {
		for _, r := range list {
			if to := r.prefix("-d"); to.IsValid() && r.denies() {
				ranges = append(ranges, to.String())
			}
		}
	}
	slices.Sort(ranges)
	return slices.Compact(ranges)
}

// judge collects the differing rules of a Chain.
type judge struct {
	Chain
	chains chains
	// rules are those that DOCKER-USER has or leads to, and input those of INPUT.
	rules, input []rule
	// bridges has the subnets of the engine's bridges, and node the node's addresses.
	bridges, node []netip.Prefix
	ipv6          bool
	task          end
	found         []string
}

// taskDevice stands for the node's end of any task's interface.
const taskDevice = "mv0123456789abc"

func isTaskDevice(name string) bool { return strings.HasPrefix(name, "mv") }

func (c Chain) newJudge() *judge {
	j := &judge{Chain: c, chains: parse(c.Rules), node: []netip.Prefix{}}
	j.chains.renameBridges(c.NamedBridges)
	j.rules, j.input = j.chains.reachable(name), j.chains.reachable(input)
	j.ipv6 = slices.ContainsFunc(j.rules, func(r rule) bool { return r.prefix("-s").Addr().Is6() || r.prefix("-d").Addr().Is6() })
	for _, p := range c.Local {
		if p.IsSingleIP() {
			j.node = append(j.node, p)
		} else {
			j.bridges = append(j.bridges, p)
		}
	}
	j.task = end{device: taskDevice, addr: j.addrIn(c.Tasks, "10.255.0.0/16", "fdff::/64")}
	return j
}

// addrIn returns an address in the first of some subnets that has the chain's IP version, or else in one of the defaults.
func (j *judge) addrIn(subnets []netip.Prefix, default4, default6 string) netip.Addr {
	subnets = append(slices.Clip(subnets), netip.MustParsePrefix(default4), netip.MustParsePrefix(default6))
	i := slices.IndexFunc(subnets, func(p netip.Prefix) bool { return p.IsValid() && p.Addr().Is6() == j.ipv6 })
	return subnets[i].Addr().Next().Next()
}

// containers returns a container for each bridge and each address that the rules name, and one that no rule names alone.
func (j *judge) containers() (all []end) {
	const maxKinds = 8
	devices, addrs := []string{"br-0123456789abc"}, []netip.Addr{j.addrIn(j.bridges, "172.18.0.0/16", "fd00::/64")}
	for _, r := range j.rules {
		for _, c := range r.conditions {
			device := strings.Replace(c.value(), "+", "0", 1)
			if (c.key == "-i" || c.key == "-o") && IsBridge(device) && !slices.Contains(devices, device) && len(devices) < maxKinds {
				devices = append(devices, device)
			}
			if a := j.containerIn(c, r); a.IsValid() && !slices.Contains(addrs, a) && len(addrs) < maxKinds {
				addrs = append(addrs, a)
			}
		}
	}
	for _, device := range devices {
		for _, a := range addrs {
			all = append(all, end{device: device, addr: a})
		}
	}
	return all
}

// containerIn returns the address of a container that a condition names, or zero. Clients may also have addresses of the engine's pools,
// as at AWS. So a source there is a container's only if the rule is about where it sends to.
func (j *judge) containerIn(c condition, r rule) netip.Addr {
	first, _, _ := strings.Cut(c.value(), "-")
	p, err := netip.ParsePrefix(first)
	if a, _ := netip.ParseAddr(first); err != nil {
		p = netip.PrefixFrom(a, a.BitLen())
	}
	isSource := c.key == "-s" || c.key == "--src-range" || c.key == "--ctorigsrc"
	isDestination := c.key == "-d" || c.key == "--dst-range" || c.key == "--ctreplsrc"
	inPool := covers([]netip.Prefix{netip.MustParsePrefix("172.16.0.0/12"), netip.MustParsePrefix("fd00::/8")}, p) && !covers(j.Tasks, p)
	mayBeInPool := isDestination || cmp.Or(r.option("-d"), r.option("-o")) != ""
	if (isSource || isDestination) && (covers(j.bridges, p) || inPool && mayBeInPool) {
		return p.Addr()
	}
	return netip.Addr{}
}

func (j *judge) report(r rule) {
	if !slices.Contains(j.found, r.text) {
		j.found = append(j.found, r.text)
	}
}
