package services

import (
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
)

// rulesCache holds the parsed rules of specs, or nil for rules that cannot be parsed. A service
// is reconciled after each change of its tasks, and its constraints may be half a megabyte of
// text. Objects of the store never change, so the pointer identifies the version.
type rulesCache map[*store.Spec]*placement.Rules

// of returns the rules of a spec, or nil if they cannot be parsed. The scheduler reports the
// error.
func (rc rulesCache) of(s *store.Spec) *placement.Rules {
	if rules, known := rc[s]; known {
		return rules
	}
	var rules *placement.Rules
	if parsed, err := placement.RulesOf(&s.Template); err == nil {
		rules = &parsed
	}
	if rc != nil {
		rc[s] = rules
	}
	return rules
}

// allowKey names a version of the template and a node.
type allowKey struct {
	version uint64
	node    *store.Node
}

// allows reports whether the rules of a version allow a node. Rules that cannot be parsed allow
// none.
func (c *cycle) allows(version uint64, n *store.Node) bool {
	key := allowKey{version, n}
	allowed, known := c.allowCache[key]
	if !known {
		rules := c.versions[version]
		allowed = rules != nil && rules.Allow(n)
		c.allowCache[key] = allowed
	}
	return allowed
}
