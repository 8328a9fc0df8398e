package volumes

import (
	"slices"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
)

// Company is a group of services that have to run on one node, because volumes link them or their replicas. The first of their tasks
// decides for all, so it has to choose a node that suits the others.
type Company struct {
	// Near are the IDs of the nodes where they have data, followed by those where they have tasks.
	Near  []string
	rules []placement.Rules
}

// Allows reports whether the constraints of all these services allow a node.
func (c *Company) Allows(n *store.Node) bool {
	return !slices.ContainsFunc(c.rules, func(r placement.Rules) bool { return !r.Allow(n) })
}

// CompanyOf returns the company of a task, or nil if it has none. It returns the same pointer for all its tasks.
func (l Locator) CompanyOf(t *store.Task) *Company {
	s := l.view.Service(t.ServiceID)
	if s == nil || !Has(s) || !accompanies(l.view, s) {
		return nil
	}
	if _, known := l.companies[s.ID]; !known {
		members := l.linkedWith(s)
		c := l.newCompany(members)
		for _, m := range members {
			l.companies[m.ID] = c
		}
	}
	if l.companies[s.ID] == nil || slices.ContainsFunc(common(l.view, s), func(name string) bool { return l.keeps(t, name) }) {
		return nil
	}
	return l.companies[s.ID]
}

// linkedWith returns a service and the others of its company.
func (l Locator) linkedWith(s *store.Service) []*store.Service {
	members := []*store.Service{s}
	for i := 0; i < len(members); i++ {
		for _, name := range common(l.view, members[i]) {
			sharers := l.sharers(name)
			if !slices.ContainsFunc(sharers, func(o *store.Service) bool { return claims(l.view, o, name) }) {
				continue
			}
			for _, o := range sharers {
				if !slices.Contains(members, o) && accompanies(l.view, o) {
					members = append(members, o)
				}
			}
		}
	}
	return members
}

func (l Locator) newCompany(members []*store.Service) *Company {
	if len(members) < 2 && !claimsJointly(l.view, members[0]) {
		return nil
	}
	var c Company
	var running []string
	for _, s := range members {
		rules, _ := placement.RulesOf(&s.Spec.TaskTemplate) // the API has checked them
		c.rules, running = append(c.rules, rules), append(running, nodesOf(l.view, s, common(l.view, s))...)
		if h := l.HomeOf(firstTask(s)); len(h.Nodes) == 1 {
			c.Near = append(c.Near, h.Nodes[0])
		}
	}
	c.Near = append(c.Near, running...)
	return &c
}
