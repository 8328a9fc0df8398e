// Package userchain finds the rules in iptables' chain DOCKER-USER that do not treat a published port as they did under Docker.
//
// This package is internal to meshd. Other modules should not import it.
//
// Docker calls the chain from FORWARD, when a packet has the container's address and port. meshd calls it from INPUT, when the packet
// still has those of the node. All conditions about the client mean the same in both places. The package only reads text, so that meshctl
// can judge ports that are not yet published.
package userchain

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/google/shlex"
)

const name, input = "DOCKER-USER", "INPUT"

// Chain is DOCKER-USER in one table of a node.
type Chain struct {
	// Rules are those of this chain, of INPUT, and of the chains that they call, as "iptables -S" prints them.
	Rules []string
	// Called says that INPUT calls it for published ports.
	Called bool
	// Local has the node's addresses, and the subnets of the engine's bridges.
	Local []netip.Prefix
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
			kind := strings.Replace(r.text, " -s "+r.options["-s"].value, " -s", 1)
			if !strings.HasPrefix(r.options["--comment"].value, "meshd") && (kind != previous || !r.denies()) {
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
func (c Chain) Differing(ports []Port) (rules []string) {
	byChain := parse(c.Rules)
	for _, p := range ports {
		w := walk{Chain: c, byChain: byChain, port: p, visited: map[string]bool{}}
		for _, r := range w.differing(name, false) {
			if !slices.Contains(rules, r) {
				rules = append(rules, r)
			}
		}
	}
	return rules
}

// walk follows the first packet of a client outside through the chains.
type walk struct {
	Chain
	byChain map[string][]rule
	port    Port
	visited map[string]bool
}

// differing returns such rules of a chain. A rule that only accepts matters if one after it denies, also in the calling chains.
func (w walk) differing(chain string, deniedLater bool) (rules []string) {
	if w.visited[chain] {
		return nil
	}
	w.visited[chain] = true
	for _, r := range slices.Backward(w.byChain[chain]) {
		docker, here, same := r.matches(w.port, w.Local)
		if !docker && (!here || !w.Called) {
			continue
		}
		denies := w.leadsTo(r, rule.denies, map[string]bool{})
		switch {
		case !w.Called && r.denies(), w.Called && !same && (denies || deniedLater && w.leadsTo(r, rule.spares, map[string]bool{})):
			rules = append(rules, r.text)
		case w.Called && here && r.target == "ACCEPT" && w.inputCloses():
			rules = append(rules, r.text)
		case w.byChain[r.target] != nil:
			rules = append(rules, w.differing(r.target, deniedLater)...)
		}
		deniedLater = deniedLater || denies
	}
	return rules
}

// inputCloses reports whether INPUT has a rule against the port. One in DOCKER-USER that accepts a packet would overrule it.
func (w walk) inputCloses() bool {
	return w.leadsTo(rule{target: input}, func(r rule) bool { return r.closes(w.port) }, map[string]bool{})
}

// leadsTo reports whether a rule is of some kind, or calls one that is. It skips the chains that it has seen.
func (w walk) leadsTo(r rule, kind func(rule) bool, seen map[string]bool) bool {
	if kind(r) || seen[r.target] {
		return kind(r)
	}
	seen[r.target] = true
	return slices.ContainsFunc(w.byChain[r.target], func(inner rule) bool { return w.leadsTo(inner, kind, seen) })
}

// parse returns rules by chain. It ignores other lines.
func parse(lines []string) map[string][]rule {
	byChain := map[string][]rule{}
	for _, line := range lines {
		words, err := shlex.Split(line)
		if err != nil || len(words) < 2 || words[0] != "-A" {
			continue
		}
		r := rule{text: strings.TrimSpace(line), options: map[string]option{}}
		for i := 2; i < len(words); i++ {
			key, o := words[i], option{negated: words[i-1] == "!"}
			if i+1 < len(words) && isValueOf(key, words[i+1]) {
				i++
				o.value = words[i]
			}
			r.options[key] = o
		}
		r.target = r.options["-j"].value + r.options["-g"].value
		byChain[words[1]] = append(byChain[words[1]], r)
	}
	return byChain
}

func isValueOf(key, word string) bool {
	return key == "--comment" || strings.HasPrefix(key, "-") && !strings.HasPrefix(word, "-") && word != "!"
}
