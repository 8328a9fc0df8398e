package firewall

import (
	"fmt"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/meshd/meshd/overlay/nft/table"
	"github.com/meshd/meshd/overlay/policy"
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
			return stepOf(r).forPort(policy.HasPort(portsOf(c, r), policy.UDP, port), isNarrow(r))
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
			return parseLegacyRule(words).forPort(policy.HasPort(legacyPorts(words), policy.UDP, port), isNarrowLegacy(words))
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

// isNarrow reports whether a rule names addresses or devices.
func isNarrow(r *nftables.Rule) bool {
	return slices.ContainsFunc(r.Exprs, func(e expr.Any) bool {
		switch e := e.(type) {
		case *expr.Payload:
			return e.Base == expr.PayloadBaseNetworkHeader && !isProtocol(e)
		case *expr.Meta:
			return e.Key != expr.MetaKeyL4PROTO && e.Key != expr.MetaKeyNFPROTO
		case *expr.Match:
			return e.Name == "set" || e.Name == "iprange"
		}
		return false
	})
}

// isNarrowLegacy is isNarrow for a rule of iptables-legacy.
func isNarrowLegacy(words []string) bool {
	return slices.ContainsFunc(words, func(word string) bool {
		return slices.Contains([]string{"-s", "-d", "-i", "--match-set", "--src-range"}, word)
	})
}
