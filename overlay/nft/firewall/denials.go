package firewall

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/google/nftables"
)

// Denials lists the chains of other programs that reject some packets, by the kind of packets that they see.
// It omits Docker's own chains.
func Denials() (map[Passes][]string, error) {
	found := map[Opening]Passes{}
	c := new(nftables.Conn)
	chains, err := c.ListChains()
	if err != nil {
		return nil, fmt.Errorf("nftables: list chains: %w", err)
	}
	for _, t := range foreignTables(chains) {
		rules, err := t.read(c)
		if err != nil {
			return nil, err
		}
		bases := t.bases()
		if t.hasUserChain(bases) {
			bases[forwardChain] = baseChain{passes: PassesForwarded}
		}
		for name, base := range bases {
			rules.denials(name, base, found, t.opening)
		}
	}
	err = eachLegacy(func(l legacyTool, rules ruleset, bases map[string]baseChain) {
		for name, base := range bases {
			rules.denials(name, base, found, l.opening)
		}
	})
	out := map[Passes][]string{}
	for o, p := range found {
		if strings.HasPrefix(o.Chain, "DOCKER") && o.Chain != userChain {
			continue
		}
		for _, kind := range []Passes{PassesMarked, PassesForwarded, PassesSent} {
			if p&kind != 0 {
				out[kind] = append(out[kind], o.String())
			}
		}
	}
	for _, names := range out {
		slices.Sort(names)
	}
	return out, err
}

// denials adds to found the chains that can reject a packet which enters the ruleset at chain.
func (r ruleset) denials(chain string, base baseChain, found map[Opening]Passes, at func(chain string) Opening) {
	seen := map[string]bool{}
	var visit func(chain string, drops bool)
	visit = func(chain string, drops bool) {
		if seen[chain] {
			return
		}
		seen[chain] = true
		if drops || slices.ContainsFunc(r.others(chain), func(s step) bool { return s.verdict == refuses }) {
			found[at(chain)] |= base.passes
		}
		for _, s := range r.others(chain) {
			if s.verdict == calls {
				visit(s.calls, false)
			}
		}
	}
	opened := slices.ContainsFunc(r[chain], func(s step) bool { return s.ours != "" })
	visit(chain, base.drops && !opened)
}

// Closed lists the chains that drop packets to this machine which no rule accepts, by their policy or by a
// last rule, as firewalld's do. The format is "family table chain".
func Closed() ([]string, error) {
	f, err := Read()
	if err != nil {
		return nil, err
	}
	return Names(f.Closed, f.Owned), nil
}

// Names lists the chains that drop packets for the node, sorted.
func Names(places ...map[Opening]Passes) (out []string) {
	for _, some := range places {
		for o := range maps.Keys(some) {
			if some[o]&PassesMarked != 0 {
				out = append(out, o.String())
			}
		}
	}
	slices.Sort(out)
	return out
}
