package firewall

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
)

// OpenToAll reports whether other programs' rules let any sender reach a UDP port by one IP version. It is an estimate: a rule that denies
// the port or a device to somebody counts as closing it, and one that accepts it for some addresses or devices does not open it.
func OpenToAll(v6 bool, port uint16) (bool, error) {
	c := new(nftables.Conn)
	chains, err := c.ListChains()
	if err != nil {
		return false, fmt.Errorf("nftables: list chains: %w", err)
	}
	open := true
	for _, t := range foreignTables(chains) {
		if t.Family == table.Family(!v6) {
			continue
		}
		rules, err := t.readWith(c, func(r *nftables.Rule) step {
			names, narrow := conditionsOf(c, r, port)
			return stepOf(r).forPort(names, narrow)
		})
		if err != nil {
			return false, err
		}
		open = open && rules.acceptsAll(t.bases())
	}
	err = eachLegacyTable(func(l legacyTool) error {
		if l.family != table.Family(v6) {
			return nil
		}
		text, err := l.run("-S")
		rules, bases := parseLegacyWith(text, func(words []string) step {
			return parseLegacyRule(words).forPort(legacyConditions(words, port))
		})
		open = open && rules.acceptsAll(bases)
		return err
	})
	return open, err
}

// forPort returns a rule without its conditions if it decides about the port. narrow says that it names addresses or devices, too.
func (s step) forPort(namesPort, narrow bool) step {
	if namesPort && (!narrow || s.verdict == refuses) {
		s.some, s.byDevice = false, false
	}
	return s
}

// acceptsAll reports whether all chains for packets to the node accept a packet that matches no condition.
func (r ruleset) acceptsAll(bases map[string]baseChain) bool {
	for name, base := range bases {
		if v := r.decide(name, len(r)); base.passes == PassesMarked && (v == refuses || v == passesOn && base.drops) {
			return false
		}
	}
	return true
}

// decide returns what a chain does with such a packet. depth limits the recursion.
func (r ruleset) decide(chain string, depth int) verdict {
	for _, s := range r.others(chain) {
		switch {
		case s.verdict == returns || depth == 0: // also with conditions: ufw returns for local addresses, and drops the rest
			return passesOn
		case s.some || s.byDevice && s.verdict != refuses:
		case s.verdict == calls:
			if v := r.decide(s.calls, depth-1); v != passesOn {
				return v
			}
		case s.verdict != passesOn:
			return s.verdict
		}
	}
	return passesOn
}

// conditionsOf reports whether a rule names a destination port, and whether it names addresses or devices.
func conditionsOf(c *nftables.Conn, r *nftables.Rule, port uint16) (names, narrow bool) {
	const protocol4, protocol6 = 9, 6 // offsets in the IP headers
	number, loaded := binary.BigEndian.AppendUint16(nil, port), false
	for _, e := range r.Exprs {
		isPort := loaded
		loaded = false
		switch e := e.(type) {
		case *expr.Payload:
			loaded = e.Base == expr.PayloadBaseTransportHeader && e.Offset == rule.DestinationPort
			narrow = narrow || e.Base == expr.PayloadBaseNetworkHeader && e.Offset != protocol4 && e.Offset != protocol6
		case *expr.Meta:
			narrow = narrow || e.Key != expr.MetaKeyL4PROTO && e.Key != expr.MetaKeyNFPROTO
		case *expr.Cmp:
			names = names || isPort && e.Op == expr.CmpOpEq && bytes.Equal(e.Data, number)
		case *expr.Lookup:
			names = names || isPort && !e.Invert && setHas(c, &nftables.Set{Table: r.Table, Name: e.SetName}, number)
		case *expr.Match:
			names = names || matchNames(e, port)
			narrow = narrow || e.Name == "set" || e.Name == "iprange"
		}
	}
	return names, narrow
}

func setHas(c *nftables.Conn, s *nftables.Set, key []byte) bool {
	all, _ := c.GetSetElements(s) // the set may be gone
	return slices.ContainsFunc(all, func(e nftables.SetElement) bool { return !e.IntervalEnd && bytes.Equal(e.Key, key) })
}

// matchNames reports whether an extension of iptables names a port.
func matchNames(m *expr.Match, port uint16) bool {
	switch info := m.Info.(type) {
	case *xt.Udp:
		return info.DstPorts == [2]uint16{port, port}
	case *xt.Unknown: // struct xt_multiport_v1 of linux/netfilter/xt_multiport.h: flags, count and ports
		for i := 0; m.Name == "multiport" && i < int((*info)[1]); i++ {
			if binary.NativeEndian.Uint16((*info)[2+2*i:]) == port {
				return true
			}
		}
	}
	return false
}

// legacyConditions is conditionsOf for a rule of iptables-legacy.
func legacyConditions(words []string, port uint16) (names, narrow bool) {
	for i, word := range words[:max(0, len(words)-1)] {
		switch word {
		case "--dport", "--dports":
			names = slices.Contains(strings.Split(words[i+1], ","), strconv.Itoa(int(port)))
		case "-s", "-d", "-i", "--match-set", "--src-range":
			narrow = true
		}
	}
	return names, narrow
}
