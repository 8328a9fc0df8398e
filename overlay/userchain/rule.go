package userchain

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// rule is a line of "iptables -S".
type rule struct {
	text string
	// options also has the further words of an option with several, such as "dst" of --match-set.
	options map[string]option
	target  string
}

type option struct {
	value   string
	negated bool
}

func (r rule) denies() bool {
	return r.target == "DROP" || r.target == "REJECT" || r.target == "TARPIT"
}
func (r rule) spares() bool { return r.target == "ACCEPT" || r.target == "RETURN" }

// allows reports whether the condition of an option may hold. One that the rule does not have holds.
func (r rule) allows(key string, holds func(value string) bool) bool {
	o, has := r.options[key]
	return !has || holds(o.value) != o.negated
}

// matches reports whether the rule may match the first packet of a client outside, under Docker and here, and whether it does so for the
// same packets.
func (r rule) matches(p Port, local []netip.Prefix) (docker, here, same bool) {
	if !r.concernsClients(p, local) {
		return false, false, true
	}
	docker = r.allowsPort(p.Target) && (r.options["-o"].negated || r.allows("-o", IsBridge))
	here = r.allowsPort(p.Published) && r.allows("-o", func(string) bool { return false })
	to, hasDestination := r.options["-d"]
	if hasDestination && !to.negated && !overlaps(to.value, append(dockerPools(), local...)) {
		return false, false, true
	}
	namesContainer := hasDestination || IsBridge(r.options["-o"].value) || strings.Contains(r.options["--ctstate"].value, "DNAT")
	for _, key := range []string{"dst", "dst,dst", "src,dst", "--dst-range", "--dst-type", "--ctreplsrc", "--ctreplsrcport", "--ctstatus"} {
		_, has := r.options[key]
		namesContainer = namesContainer || has
	}
	return docker, here, docker == here && !namesContainer
}

// concernsClients is false if the rule is for another protocol or port, for later packets, or for what containers send.
func (r rule) concernsClients(p Port, local []netip.Prefix) bool {
	isNew := func(states string) bool { return strings.Contains(states, "NEW") || strings.Contains(states, "DNAT") }
	return !r.ofContainers(local) && r.allows("--state", isNew) && (r.options["--ctstate"].negated || r.allows("--ctstate", isNew)) &&
		r.allows("-p", func(protocol string) bool { return protocol == p.Protocol }) &&
		r.allows("--ctorigdstport", func(list string) bool { return hasPort(list, p.Published) })
}

// ofContainers reports whether a rule is only for what containers send. Clients may also have addresses of the engine's pools, as at AWS.
func (r rule) ofContainers(local []netip.Prefix) bool {
	from, device := r.options["-s"], r.options["-i"]
	if r.options["-d"].value+r.options["-o"].value != "" {
		local = append(dockerPools(), local...)
	}
	source, _ := netip.ParsePrefix(from.value)
	covers := func(p netip.Prefix) bool { return p.Contains(source.Addr()) && source.Bits() >= p.Bits() }
	return !device.negated && IsBridge(device.value) || !from.negated && slices.ContainsFunc(local, covers)
}

// closes reports whether a rule of INPUT denies a port, or some client, on purpose.
func (r rule) closes(p Port) bool {
	names := r.options["--dport"].value+r.options["--dports"].value+r.options["-s"].value != ""
	return r.denies() && names && r.concernsClients(p, nil) && r.allowsPort(p.Published)
}

func (r rule) allowsPort(port uint32) bool {
	listed := func(list string) bool { return hasPort(list, port) }
	return r.allows("--dport", listed) && r.allows("--dports", listed) && r.allows("--ports", listed)
}

// hasPort reports whether a list such as 80,8000:8010 has a port.
func hasPort(list string, port uint32) bool {
	return slices.ContainsFunc(strings.Split(list, ","), func(item string) bool {
		ends := strings.Split(item, ":")
		first, _ := strconv.ParseUint(ends[0], 10, 16) // iptables prints numbers
		last, _ := strconv.ParseUint(ends[len(ends)-1], 10, 16)
		return first <= uint64(port) && uint64(port) <= last
	})
}

// IsBridge reports whether a device's name is one that the engine gives its bridges.
func IsBridge(device string) bool {
	return strings.HasPrefix(device, "docker") || strings.HasPrefix(device, "br-")
}

// dockerPools returns the ranges in which the engine chooses subnets first.
func dockerPools() []netip.Prefix {
	return []netip.Prefix{netip.MustParsePrefix("172.16.0.0/12"), netip.MustParsePrefix("fd00::/8")}
}

func overlaps(subnet string, others []netip.Prefix) bool {
	p, err := netip.ParsePrefix(subnet)
	return err != nil || slices.ContainsFunc(others, p.Overlaps) // a mask need not be a prefix
}
