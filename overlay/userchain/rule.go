package userchain

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/google/shlex"
)

// rule is a line of "iptables -S".
type rule struct {
	text       string
	chain      string
	conditions []condition
	target     string
	// leaves is set for -g, after which the rest of the chain is skipped.
	leaves  bool
	comment string
}

// condition is an option of a rule that a packet must match.
type condition struct {
	// module is the extension that the option belongs to, or empty for those of iptables itself.
	module, key string
	values      []string
	negated     bool
}

func (c condition) value() string { return strings.Join(c.values, " ") }

func (c condition) String() string {
	return strconv.FormatBool(!c.negated) + " " + c.module + " " + c.key + " " + c.value()
}

func (r rule) denies() bool {
	return slices.Contains([]string{"DROP", "REJECT", "TARPIT", "NFQUEUE"}, r.target)
}
func (r rule) spares() bool { return r.target == "ACCEPT" || r.target == "RETURN" }

func (r rule) isOurs() bool { return strings.HasPrefix(r.comment, "meshd") }

// option returns the value of an option that is not negated, or "".
func (r rule) option(key string) string {
	for _, c := range r.conditions {
		if c.key == key && !c.negated {
			return c.value()
		}
	}
	return ""
}

// prefix returns the subnet of the option -s or -d, or zero if there is none.
func (r rule) prefix(key string) netip.Prefix {
	p, _ := netip.ParsePrefix(r.option(key))
	return p
}

// parse returns rules by chain. It ignores other lines.
func parse(lines []string) map[string][]rule {
	byChain := map[string][]rule{}
	for _, line := range lines {
		words, err := shlex.Split(line)
		if err != nil || len(words) < 2 || words[0] != "-A" {
			continue
		}
		r := rule{text: strings.TrimSpace(line), chain: words[1]}
		r.parseOptions(words[2:])
		byChain[r.chain] = append(byChain[r.chain], r)
	}
	return byChain
}

func (r *rule) parseOptions(words []string) {
	module := ""
	for len(words) > 0 && r.target == "" { // the options after the target are its own
		var c condition
		c, words = cutOption(words)
		switch {
		case c.key == "-j" || c.key == "-g":
			r.target, r.leaves = c.value(), c.key == "-g"
		case c.key == "--comment":
			r.comment = c.value()
		case c.key == "-m":
			module = c.value()
			if !isPlainModule(module) { // it may have no options
				r.conditions = append(r.conditions, condition{module: module})
			}
		default:
			c.module = module
			r.conditions = append(r.conditions, c)
		}
	}
}

// cutOption returns the first option of some words, and the other words.
func cutOption(words []string) (c condition, rest []string) {
	c.negated = words[0] == "!" && len(words) > 1
	if c.negated {
		words = words[1:]
	}
	c.key, rest = words[0], words[1:]
	isText := c.key == "--comment" || c.key == "--string" // it may begin with a dash
	for len(rest) > 0 && (isText || !strings.HasPrefix(rest[0], "-") && rest[0] != "!") {
		c.values, rest, isText = append(c.values, rest[0]), rest[1:], false
	}
	return c, rest
}

// isPlainModule reports whether an extension only compares addresses, ports, states and the like. The others count packets, look into
// them, or are unknown. They may decide differently for each packet of a connection.
func isPlainModule(name string) bool {
	const plain = "tcp udp multiport conntrack state comment set iprange geoip asn addrtype mac time icmp icmp6"
	return slices.Contains(strings.Fields(plain), name)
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

// hasAddr reports whether a subnet, a range such as 10.0.0.1-10.0.0.9, or an address has an address. ok is false for other texts, such as a
// mask that is no prefix.
func hasAddr(text string, a netip.Addr) (has, ok bool) {
	if p, err := netip.ParsePrefix(text); err == nil {
		return p.Contains(a), true
	}
	ends := strings.Split(text, "-")
	first, _ := netip.ParseAddr(ends[0])
	last, _ := netip.ParseAddr(ends[len(ends)-1])
	return first.Compare(a) <= 0 && a.Compare(last) <= 0, first.IsValid() && last.IsValid()
}

// isDevice reports whether a name such as eth0 or eth+ matches a device.
func isDevice(name, device string) bool {
	prefix, wildcard := strings.CutSuffix(name, "+")
	return device != "" && (name == device || wildcard && strings.HasPrefix(device, prefix))
}

// hasFlags evaluates the values of --tcp-flags for a segment with some flags, such as "SYN,ACK".
func hasFlags(values []string, flags string) bool {
	if len(values) != 2 {
		return false
	}
	return !slices.ContainsFunc(strings.Split(values[0], ","), func(flag string) bool {
		return strings.Contains(flags, flag) != strings.Contains(values[1], flag)
	})
}

// covers reports whether one of some subnets contains all of another.
func covers(subnets []netip.Prefix, p netip.Prefix) bool {
	return slices.ContainsFunc(subnets, func(s netip.Prefix) bool { return s.Contains(p.Addr()) && p.Bits() >= s.Bits() })
}
