package netpolicy

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// Mode is a value of label.Policy. Later constants are stricter.
type Mode int

// The modes.
const (
	// Allow leaves a side open unless it has rules.
	Allow Mode = iota
	// Audit records what Deny would refuse.
	Audit
	// Deny closes both sides.
	Deny
)

var modeNames = []string{Allow: "allow", Audit: "audit", Deny: "deny"}

// String returns the value of the label.
func (m Mode) String() string { return modeNames[m] }

// ParseMode parses a value of label.Policy. With an error, it returns Deny.
func ParseMode(text string) (Mode, error) {
	if i := slices.Index(modeNames, text); i >= 0 {
		return Mode(i), nil
	}
	return Deny, fmt.Errorf("unknown mode %.80q: use allow, audit or deny", text)
}

// modeIn returns the mode in a label, or Allow if there is no such label.
func modeIn(labels map[string]string, l string) Mode {
	text, found := labels[l]
	if !found {
		return Allow
	}
	mode, _ := ParseMode(text)
	return mode
}

// Mode returns the subject's own mode, or else its default with the origin, such as "stack shop". A default of Audit does not apply to
// a subject with rules, since it would end their enforcement.
func (s Subject) Mode(v *store.View) (mode Mode, origin string) {
	if s.has(label.Policy) {
		return modeIn(s.Labels, label.Policy), ""
	}
	if mode, origin = s.defaultMode(v); mode == Audit && s.hasRules() {
		return Allow, ""
	}
	return mode, origin
}

// defaultMode returns the strictest default of the subject's stack and networks.
func (s Subject) defaultMode(v *store.View) (mode Mode, origin string) {
	if c := v.Cluster(); c != nil && s.Stack != "" {
		if mode = modeIn(c.Spec.Labels, label.PolicyOfStack+s.Stack); mode != Allow {
			origin = "stack " + s.Stack
		}
	}
	for _, a := range s.Networks {
		if n := network(v, a.Target); n != nil && !n.Spec.Ingress {
			if m := modeIn(n.Spec.Labels, label.Policy); m > mode {
				mode, origin = m, "network "+n.Spec.Name
			}
		}
	}
	return mode, origin
}

// network returns the network with an ID or a name, or nil for those that the engine has built in.
func network(v *store.View, target string) *store.Network {
	return cmp.Or(v.Network(target), v.NetworkByName(target))
}
