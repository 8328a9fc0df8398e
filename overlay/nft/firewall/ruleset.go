package firewall

import (
	"github.com/meshd/meshd/overlay/policy"
)

// This file finds out what other programs' rules do with a packet that none of them decides about. A firewall
// that accepts only what it knows drops such packets by default: by the policy of a chain, or by a last rule
// without conditions. Our rules stand right before that, so that what others deny on purpose stays denied.

// verdict is what a rule does with the packets that it matches.
type verdict int

const (
	passesOn verdict = iota // the rule counts, logs or marks
	accepts
	refuses
	returns
	calls
)

// step is a summary of one rule.
type step struct {
	verdict verdict
	// calls is the chain that the rule calls.
	calls string
	// some says that the rule matches some packets only, and byDevice that it matches packets of some devices.
	some, byDevice bool
	// ours is the rule of ours that this is, or empty.
	ours openingRule
	// callsUser says that this is the rule of PutCall.
	callsUser bool
	// ports are the destination ports that the rule names. Only Gates reads them.
	ports []policy.Ports
	// handle identifies the rule in nftables.
	handle uint64
}

// ruleset is one table of another program: its rules by chain.
type ruleset map[string][]step

// dropsAt reports whether a chain drops packets by default, and before which rule of others that happens.
func (r ruleset) dropsAt(chain string, bases map[string]baseChain) (before int, drops bool) {
	all := map[string]int{}
	for name, base := range bases {
		r.defaults(name, base.drops, all)
	}
	before, drops = all[chain]
	return before, drops
}

// defaults adds to out the chains, reachable from chain for any packet, that drop packets by default, and
// before which rule of others that happens. drops says that the chain's policy is DROP.
func (r ruleset) defaults(chain string, drops bool, out map[string]int) {
	r.visit(chain, drops, out, map[string]bool{})
}

func (r ruleset) visit(chain string, drops bool, out map[string]int, seen map[string]bool) {
	if seen[chain] {
		return
	}
	seen[chain] = true
	others := r.others(chain)
	for i, s := range others {
		switch {
		case s.some:
		case s.verdict == calls:
			r.visit(s.calls, false, out, seen)
		case s.byDevice:
		case s.verdict == refuses:
			out[chain] = r.beforeLogs(others[:i])
			return
		case s.verdict == accepts:
			return
		}
	}
	if drops {
		out[chain] = r.beforeLogs(others)
	}
}

// others returns the rules of a chain that are not ours.
func (r ruleset) others(chain string) (out []step) {
	for _, s := range r[chain] {
		if s.ours == "" {
			out = append(out, s)
		}
	}
	return out
}

// beforeLogs returns the number of rules without those at the end that decide nothing. Firewalls log there
// what they are about to drop.
func (r ruleset) beforeLogs(rules []step) int {
	for n := len(rules); n > 0; n-- {
		if !r.idle(rules[n-1], len(r)) {
			return n
		}
	}
	return 0
}

// idle reports whether a rule decides nothing. depth limits the recursion, since chains can call each other.
func (r ruleset) idle(s step, depth int) bool {
	if s.verdict != calls || depth == 0 {
		return s.verdict == passesOn
	}
	for _, inner := range r[s.calls] {
		if inner.verdict != returns && !r.idle(inner, depth-1) {
			return false
		}
	}
	return true
}

// holds reports whether our rules in a chain are exactly want, in this order, right before the rule of others
// with the number before.
func (r ruleset) holds(chain string, want []openingRule, before int) bool {
	others, ours := 0, 0
	for _, s := range r[chain] {
		switch {
		case s.ours == "":
			others++
		case others != before || ours == len(want) || s.ours != want[ours]:
			return false
		default:
			ours++
		}
	}
	return ours == len(want)
}

// baseChain is a chain that the kernel calls directly.
type baseChain struct {
	passes Passes
	drops  bool // by its policy
}

// targetVerdict returns the verdict of an iptables target. There are dozens, and most of them only change the
// packet.
func targetVerdict(name string) verdict {
	switch name {
	case "REJECT", "DROP", "TARPIT":
		return refuses
	case "ACCEPT", "NFQUEUE", "QUEUE":
		return accepts
	case "RETURN":
		return returns
	}
	return passesOn
}
