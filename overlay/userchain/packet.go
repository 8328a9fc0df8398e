package userchain

import (
	"net/netip"
	"slices"
	"strings"
)

// packet is a kind of packet as the chain sees it, either under Docker or here.
type packet struct {
	from, to end
	// protocol is "tcp" or "udp", or empty for any.
	protocol string
	// states are those of conntrack.
	states []string
	reply  bool
	// called is the port that the client has called, or zero for any.
	called uint32
	// flags has the flags of TCP that such packets may have, or is nil for any.
	flags []string
}

// end is the source or the destination of a packet.
type end struct {
	// outside is set for another machine, whose address and device may be any. Otherwise device and addr are set, or node is.
	outside bool
	device  string
	addr    netip.Addr
	// node has the addresses of this node, if the packet is for one of them.
	node []netip.Prefix
	// port is zero for any.
	port uint32
}

// verdict says whether a packet matches a condition.
type verdict int

const (
	fails verdict = iota
	holds
	// depends means that it depends on something which is the same under Docker and here, such as the client's address.
	depends
	// unknown means that it may also depend on what differs, such as the container's address.
	unknown
)

func holdsIf(b bool) verdict {
	if b {
		return holds
	}
	return fails
}

// test evaluates a condition of a rule.
func (p packet) test(c condition, r rule) verdict {
	v := p.testPositive(c, r)
	if c.negated && (v == fails || v == holds) {
		return holdsIf(v == fails)
	}
	return v
}

func (p packet) testPositive(c condition, r rule) verdict {
	client, server := p.from, p.to
	if p.reply {
		client, server = server, client
	}
	switch c.key {
	case "-i":
		return p.from.testDevice(c.value())
	case "-o":
		return p.to.testDevice(c.value())
	case "-s", "--src-range":
		return p.from.testAddr(c.value())
	case "-d", "--dst-range":
		return p.to.testAddr(c.value())
	case "--ctorigsrc":
		return client.testAddr(c.value())
	case "--ctreplsrc":
		return server.testAddr(c.value())
	case "--sport", "--sports":
		return testPort(c.value(), p.from.port)
	case "--dport", "--dports":
		return testPort(c.value(), p.to.port)
	case "--ports":
		return either(testPort(c.value(), p.from.port), testPort(c.value(), p.to.port))
	case "--ctorigdstport":
		return testPort(c.value(), p.called)
	case "--ctreplsrcport":
		return testPort(c.value(), server.port)
	case "--state", "--ctstate":
		return holdsIf(slices.ContainsFunc(strings.Split(c.value(), ","), func(s string) bool { return slices.Contains(p.states, s) }))
	case "--ctdir":
		return holdsIf((c.value() == "REPLY") == p.reply)
	case "-p":
		return p.testProtocol(c.value())
	case "--tcp-flags":
		return p.testFlags(c.values)
	}
	return p.testExtension(c, r, server)
}

// testExtension evaluates the conditions that are about lists which the rule does not show, or about no address at all.
func (p packet) testExtension(c condition, r rule, server end) verdict {
	sides := c.key + " " + c.value()
	if c.key == "--match-set" && len(c.values) > 0 {
		sides = strings.Join(c.values[1:], " ")
	}
	bySource := strings.Contains(sides, "src") || strings.Contains(sides, "source")
	byDestination := strings.Contains(sides, "dst") || strings.Contains(sides, "destination")
	switch c.module {
	case "set", "geoip", "asn", "addrtype", "mac":
		switch {
		case byDestination && !p.to.outside && (p.to.node != nil || !p.reply):
			return unknown
		case bySource && !p.from.outside && c.module == "set" && r.option("-d")+r.option("-o") != "":
			return unknown
		case bySource && !p.from.outside, byDestination && !p.to.outside:
			return fails // it is a list of other machines
		}
	case "physdev", "devgroup":
		return unknown
	case "connlimit", "mark", "ttl", "hl": // conntrack does not keep our connections, and packets in INPUT have our mark and their first TTL
		if server.node != nil {
			return unknown
		}
	}
	return depends
}

func either(a, b verdict) verdict {
	if a == holds || b == holds {
		return holds
	}
	return max(a, b)
}

func (e end) testDevice(name string) verdict {
	if !e.outside {
		return holdsIf(isDevice(name, e.device))
	}
	if IsBridge(name) || isTaskDevice(name) {
		return fails
	}
	return depends
}

func (e end) testAddr(text string) verdict {
	if e.outside {
		return depends
	}
	has, ok := hasAddr(text, e.addr)
	for _, own := range e.node {
		if has, _ = hasAddr(text, own.Addr()); has {
			return unknown // clients may call any of them
		}
	}
	if !ok {
		return unknown
	}
	return holdsIf(has)
}

func testPort(list string, port uint32) verdict {
	if port == 0 {
		return depends
	}
	return holdsIf(hasPort(list, port))
}

func (p packet) testProtocol(name string) verdict {
	if p.protocol == "" {
		return depends
	}
	return holdsIf(name == p.protocol)
}

func (p packet) testFlags(values []string) verdict {
	matching := slices.DeleteFunc(slices.Clone(p.flags), func(flags string) bool { return !hasFlags(values, flags) })
	if p.flags == nil || len(matching) > 0 && len(matching) < len(p.flags) {
		return depends
	}
	return holdsIf(len(matching) > 0)
}
