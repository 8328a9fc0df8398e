// Package placement decides which nodes a task may run on, using only the node and the
// task's template: constraints, platforms and privileges. The scheduler uses it to place a
// task, and leader/services to check whether a task may stay.
package placement

import (
	"fmt"
	"net/netip"
	"regexp"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
)

// Constraint is one condition on a node, such as node.role==manager.
type Constraint struct {
	key   string
	equal bool
	value string
	// attribute is the key in lower case. prefix and addr are the value of node.ip, parsed. They
	// are set once, because a constraint is evaluated for many nodes.
	attribute string
	prefix    netip.Prefix
	addr      netip.Addr
}

func (c Constraint) String() string {
	if c.equal {
		return c.key + "==" + c.value
	}
	return c.key + "!=" + c.value
}

var (
	keyPattern   = regexp.MustCompile(`(?i)^[a-z_][a-z0-9\-_.]+$`)
	valuePattern = regexp.MustCompile(`(?i)^[a-z0-9:\-_\s\.\*\(\)\?\+\[\]\\\^\$\|\/]+$`)
)

// ParseConstraints parses KEY==VALUE and KEY!=VALUE expressions as Swarm does.
func ParseConstraints(exprs []string) ([]Constraint, error) {
	out := make([]Constraint, 0, len(exprs))
	for _, e := range exprs {
		c, err := parseConstraint(e)
		if err != nil {
			return nil, err
		}
		out = append(out, c)
	}
	return out, nil
}

func parseConstraint(expr string) (Constraint, error) {
	for _, op := range []string{"==", "!="} {
		key, value, found := strings.Cut(expr, op)
		if !found {
			continue
		}
		c := Constraint{key: strings.TrimSpace(key), equal: op == "==", value: strings.TrimSpace(value)}
		if !keyPattern.MatchString(c.key) {
			return c, fmt.Errorf("key '%s' is invalid", c.key)
		}
		if !valuePattern.MatchString(c.value) {
			return c, fmt.Errorf("value '%s' is invalid", c.value)
		}
		if c.attribute = strings.ToLower(c.key); c.attribute == "node.ip" {
			// A value that is neither a subnet nor an address matches no node.
			c.prefix, _ = netip.ParsePrefix(c.value)
			c.addr, _ = netip.ParseAddr(c.value)
		}
		return c, nil
	}
	return Constraint{}, fmt.Errorf("constraint expected one operator from ==, !=")
}

// Match reports whether a node satisfies all constraints.
func Match(cs []Constraint, n *store.Node) bool { return Unsatisfied(cs, n) < 0 }

// Unsatisfied returns the index of the first constraint that a node does not satisfy, or -1 if there
// is none.
func Unsatisfied(cs []Constraint, n *store.Node) int {
	// Long lists mostly exclude many values of the same key, whose value is read once.
	var key, value string
	var known bool
	for i := range cs {
		c := &cs[i]
		if i == 0 || c.key != key {
			key = c.key
			value, known = Value(key, n)
		}
		// No node satisfies an unknown key, whatever the operator.
		if !known || !c.match(value, n) {
			return i
		}
	}
	return -1
}

// match reports whether a node satisfies the constraint. value is that of the key.
func (c *Constraint) match(value string, n *store.Node) bool {
	switch c.attribute {
	case "node.id":
		former := n.FormerID()
		return (strings.EqualFold(value, c.value) || former != "" && strings.EqualFold(former, c.value)) == c.equal
	case "node.ip":
		return c.matchIP(value)
	case "node.hostname":
		// If several nodes have the same hostname, == matches the one that had it first.
		return c.compare(value, c.value) && !(c.equal && n.HostnameTaken())
	case "node.platform.arch":
		return c.compare(arch(value), arch(c.value))
	}
	return c.compare(value, c.value)
}

func (c *Constraint) compare(have, want string) bool {
	return strings.EqualFold(have, want) == c.equal
}

func (c *Constraint) matchIP(addr string) bool {
	ip, err := netip.ParseAddr(addr)
	if err != nil {
		return !c.equal
	}
	if c.prefix.IsValid() {
		return c.prefix.Contains(ip.Unmap()) == c.equal
	}
	return c.addr.IsValid() && (c.addr.Unmap() == ip.Unmap()) == c.equal
}

// Value returns the value of a key such as node.labels.zone. It is empty if the node has no
// such label. known is false if the key does not exist.
func Value(key string, n *store.Node) (value string, known bool) {
	if label, ok := cutPrefixFold(key, "node.labels."); ok {
		return n.Spec.Labels[label], true
	}
	if label, ok := cutPrefixFold(key, "engine.labels."); ok {
		return n.Description.Engine.Labels[label], true
	}
	switch strings.ToLower(key) {
	case "node.id":
		return n.ID, true
	case "node.hostname":
		return n.Hostname(), true
	case "node.role":
		return string(n.Spec.Role), true
	case "node.ip":
		return n.Status.Addr, true
	case "node.platform.os":
		return n.Description.Platform.OS, true
	case "node.platform.arch":
		return n.Description.Platform.Architecture, true
	}
	return "", false
}

func cutPrefixFold(s, prefix string) (string, bool) {
	if len(s) <= len(prefix) || !strings.EqualFold(s[:len(prefix)], prefix) {
		return "", false
	}
	return s[len(prefix):], true
}

// OnPlatform reports whether a node runs one of the platforms. An empty list allows any.
func OnPlatform(platforms []swarm.Platform, n *store.Node) bool {
	if len(platforms) == 0 {
		return true
	}
	have := n.Description.Platform
	for _, p := range platforms {
		if (p.OS == "" || strings.EqualFold(p.OS, have.OS)) &&
			(p.Architecture == "" || strings.EqualFold(arch(p.Architecture), arch(have.Architecture))) {
			return true
		}
	}
	return false
}

// arch returns the name that Go and images use for an architecture. Engines report the name
// that the kernel uses.
func arch(name string) string {
	switch strings.ToLower(name) {
	case "x86_64":
		return "amd64"
	case "aarch64":
		return "arm64"
	}
	return name
}

// Rules holds the conditions that a task template sets for nodes.
type Rules struct {
	Constraints []Constraint
	Platforms   []swarm.Platform
	Privileged  bool // only on nodes that allow privileged tasks
}

// RulesOf returns the rules of a template, or an error if a constraint or a label cannot be
// parsed. The API rejects such templates.
func RulesOf(template *swarm.TaskSpec) (Rules, error) {
	var rules Rules
	power, err := PowerOf(template.ContainerSpec)
	if err != nil {
		return rules, err
	}
	rules.Privileged = power.Any()
	if p := template.Placement; p != nil {
		rules.Platforms = p.Platforms
		if rules.Constraints, err = ParseConstraints(p.Constraints); err != nil {
			return rules, err
		}
	}
	return rules, nil
}

// Allow reports whether the node satisfies the rules.
func (r Rules) Allow(n *store.Node) bool {
	return Match(r.Constraints, n) && OnPlatform(r.Platforms, n) && r.Permitted(n)
}
