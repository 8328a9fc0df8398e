package firewall

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/google/nftables"

	"github.com/meshd/meshd/overlay/nft/table"
	"github.com/meshd/meshd/overlay/policy"
)

// Gate is a chain of another program that drops packets to the node by default.
type Gate struct {
	Opening
	// UFW says that ufw manages its table.
	UFW bool
	// Admitted are the ports that a rule accepts by their number, from whichever clients.
	Admitted []policy.Ports
}

// Gates returns the gates of the host's firewall.
func Gates() (gates []Gate, _ error) {
	c := new(nftables.Conn)
	chains, err := c.ListChains()
	if err != nil {
		return nil, fmt.Errorf("nftables: list chains: %w", err)
	}
	for _, t := range foreignTables(chains) {
		rules, err := t.readWith(c, func(r *nftables.Rule) step { return stepOf(r).withPorts(portsOf(c, r)) })
		if err != nil {
			return nil, err
		}
		gates = append(gates, rules.gates(t.bases(), t.opening)...)
	}
	err = eachLegacyTable(func(l legacyTool) error {
		text, err := l.run("-S")
		rules, bases := parseLegacyWith(text, func(words []string) step { return parseLegacyRule(words).withPorts(legacyPorts(words)) })
		gates = append(gates, rules.gates(bases, l.opening)...)
		return err
	})
	slices.SortFunc(gates, func(a, b Gate) int { return strings.Compare(a.String(), b.String()) })
	return gates, err
}

func (s step) withPorts(ports []policy.Ports) step {
	s.ports = ports
	return s
}

// gates returns those of one table.
func (r ruleset) gates(bases map[string]baseChain, at func(chain string) Opening) (out []Gate) {
	for name, base := range bases {
		closed := map[string]int{}
		r.defaults(name, base.drops, closed)
		if base.passes != PassesMarked || len(closed) == 0 {
			continue
		}
		g, own, others := Gate{Opening: at(name)}, map[string]bool{}, map[string]bool{}
		r.reach(name, own)
		for other := range bases {
			r.reach(other, others)
		}
		for chain, steps := range r {
			g.UFW = g.UFW || strings.HasPrefix(chain, "ufw")
			for _, s := range steps {
				if (own[chain] || !others[chain]) && len(s.ports) > 0 && r.mayAccept(s, len(r)) { // a verdict map may lead to any chain
					g.Admitted = append(g.Admitted, s.ports...)
				}
			}
		}
		g.Admitted = policy.JoinPorts(g.Admitted)
		out = append(out, g)
	}
	return out
}

// reach adds a chain, and all that it calls, to seen.
func (r ruleset) reach(chain string, seen map[string]bool) {
	if seen[chain] {
		return
	}
	seen[chain] = true
	for _, s := range r[chain] {
		if s.verdict == calls {
			r.reach(s.calls, seen)
		}
	}
}

// Sees reports whether the packets of an IP version pass the gate.
func (g Gate) Sees(v6 bool) bool { return g.Family != table.Family(!v6) }

// Blocked returns the parts of some ranges that no rule admits.
func (g Gate) Blocked(ranges []policy.Ports) (out []policy.Ports) {
	for _, r := range ranges {
		for port := max(int(r.First), 1); port <= int(r.Last); port++ {
			if !policy.HasPort(g.Admitted, r.Protocol, uint16(port)) {
				out = append(out, policy.Port(r.Protocol, uint16(port)))
			}
		}
	}
	return policy.JoinPorts(out)
}

// unsafeInShell matches what a command must not take from a name. Gates may come from other nodes.
var unsafeInShell = regexp.MustCompile(`[^\w.-]`)

// Command returns the shell command with which root admits ports for everybody.
func (g Gate) Command(ranges []policy.Ports) string {
	safe := func(name string) string { return unsafeInShell.ReplaceAllString(name, "_") }
	var commands []string
	for _, r := range ranges {
		numbers, _, _ := strings.Cut(r.Published(), "/")
		switch withColon := strings.Replace(numbers, "-", ":", 1); {
		case g.UFW:
			commands = append(commands, fmt.Sprintf("ufw allow %s/%s", withColon, r.Protocol))
		case g.Table == "firewalld":
			commands = append(commands, "firewall-cmd --add-port="+r.Published(), "firewall-cmd --permanent --add-port="+r.Published())
		case g.Chain == inputChain && g.Family != table.INet:
			tool := strings.TrimSuffix(toolFor(g.Opening).name, "-nft")
			commands = append(commands, fmt.Sprintf("%s -I INPUT -p %s --dport %s -j ACCEPT", safe(tool), r.Protocol, withColon))
		default:
			commands = append(commands, fmt.Sprintf("nft insert rule %s %s %s %s dport %s accept",
				familyNames()[g.Family], safe(g.Table), safe(g.Chain), r.Protocol, numbers))
		}
	}
	return strings.Join(commands, " && ")
}
