package userchain

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// outcome is what remains of the chains for one kind of packet: the rules that may deny or spare it, in order.
type outcome struct {
	steps []step
	// final is the step that decides about all remaining packets, or nil.
	final *step
	// unvisited is the first rule beyond maxVisits, or nil.
	unvisited *rule
}

// step is a rule that may decide about a packet.
type step struct {
	// path has the rules that call its chain, and then the rule itself.
	path []rule
	// open has the conditions of the path that the packet leaves open. unsure is set if one of them is unknown.
	open   []condition
	unsure bool
}

func (s step) rule() rule { return s.path[len(s.path)-1] }

// equals reports whether two steps have the same effect.
func (s step) equals(other step) bool {
	return !s.unsure && !other.unsure && s.effect() == other.effect()
}

// effect is the same text for all steps that treat the same packets in the same way.
func (s step) effect() string {
	texts := make([]string, len(s.open))
	for i, c := range s.open {
		texts[i] = c.String()
	}
	slices.Sort(texts)
	return strconv.FormatBool(s.rule().denies()) + "\n" + strings.Join(texts, "\n")
}

// extended returns the step with one more rule on its path. ok is false if the packet cannot match that rule.
func (s step) extended(r rule, p packet) (next step, ok bool) {
	next = step{append(slices.Clip(s.path), r), slices.Clip(s.open), s.unsure}
	for _, c := range r.conditions {
		switch p.test(c, r) {
		case fails:
			return next, false
		case unknown:
			next.open, next.unsure = append(next.open, c), true
		case depends:
			next.open = append(next.open, c)
		case holds:
		}
	}
	return next, true
}

// chains has rules by the name of their chain.
type chains map[string][]rule

// reachable returns the rules of a chain, and of all that it leads to.
func (all chains) reachable(chain string) (rules []rule) {
	seen := map[string]bool{}
	for next := []string{chain}; len(next) > 0; next = next[1:] {
		if seen[next[0]] {
			continue
		}
		seen[next[0]] = true
		for _, r := range all[next[0]] {
			rules, next = append(rules, r), append(next, r.target)
		}
	}
	return rules
}

// maxVisits limits the rules that one packet visits. Chains that call each other many times would take exponential time.
const maxVisits = 10_000

// follow returns the outcome for a packet that enters a chain. It has no steps after the last one that denies.
func (all chains) follow(p packet, chain string) outcome {
	w := walk{chains: all, packet: p}
	w.visit(chain, step{})
	for len(w.steps) > 0 && !w.steps[len(w.steps)-1].rule().denies() {
		w.steps = w.steps[:len(w.steps)-1]
	}
	return w.outcome
}

type walk struct {
	outcome
	chains chains
	packet packet
	visits int
}

// visit adds the steps of a chain. It reports whether all packets that enter it are decided about.
func (w *walk) visit(chain string, caller step) (decided bool) {
	if slices.ContainsFunc(caller.path, func(r rule) bool { return r.chain == chain }) {
		return false
	}
	for _, r := range w.chains[chain] {
		w.visits++
		if w.visits > maxVisits {
			w.unvisited = cmp.Or(w.unvisited, &r)
			return false
		}
		s, matches := caller.extended(r, w.packet)
		if !matches {
			continue
		}
		always := len(s.open) == len(caller.open)
		returns := r.target == "RETURN" && len(caller.path) > 0
		switch {
		case returns && always:
			return false
		case r.denies() || r.spares():
			w.steps = append(w.steps, s)
			if len(s.open) == 0 {
				w.final = &s
			}
			if always {
				return true
			}
		default:
			if decided = w.visit(r.target, s); always && (decided || r.leaves) {
				return decided
			}
		}
	}
	return false
}

// lacking returns the steps that another outcome lacks.
func (o outcome) lacking(in outcome) []step {
	present := map[string]bool{}
	for _, s := range in.steps {
		if !s.unsure {
			present[s.effect()] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(o.steps), func(s step) bool { return !s.unsure && present[s.effect()] })
}

// anticipates reports whether the outcome for a connection's first packet denies all connections that a step for its other packets does.
func (o outcome) anticipates(s step, others outcome) bool {
	for _, own := range o.steps {
		switch {
		case own.rule().denies() && (own.equals(s) || len(own.open) == 0):
			return true
		case own.rule().spares() && !slices.ContainsFunc(others.steps, own.equals):
			return false
		}
	}
	return false
}

// blame returns the rule because of which another packet, with another outcome, does not get the same step.
func (s step) blame(own, other packet, otherOutcome outcome) rule {
	for _, r := range s.path {
		first, _ := step{}.extended(r, own)
		if second, matches := (step{}).extended(r, other); !matches || !first.equals(second) {
			return r
		}
	}
	if final := otherOutcome.final; final != nil && !final.rule().isOurs() {
		return final.rule()
	}
	return s.rule()
}
