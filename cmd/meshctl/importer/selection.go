package importer

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"
)

// Selection is what the user wants to move.
type Selection struct {
	// Only lists stacks and services by name. Everything is selected if it is empty.
	Only []string
	// Apart allows moving services without the others that share a network or volume with them.
	Apart bool
}

func (s Selection) has(service swarm.Service) bool {
	stack := stackOf(service.Spec.Labels)
	return len(s.Only) == 0 || slices.Contains(s.Only, service.Spec.Name) || stack != "" && slices.Contains(s.Only, stack)
}

// services returns the selected services, sorted by stack and name. concerned reports whether the operation applies to a service.
// Such services must be selected together if they depend on each other.
func (b *builder) services(sel Selection, concerned func(Service) bool) ([]Service, error) {
	var all []Service
	known := map[string]bool{}
	for _, s := range b.from.Services {
		known[s.Spec.Name], known[stackOf(s.Spec.Labels)] = true, true
		all = append(all, b.service(s))
	}
	delete(known, "")
	for _, name := range sel.Only {
		if !known[name] {
			return nil, fmt.Errorf("the Docker swarm has no stack or service %q", name)
		}
	}
	slices.SortFunc(all, func(a, b Service) int {
		return cmp.Or(cmp.Compare(a.Stack(), b.Stack()), cmp.Compare(a.Name(), b.Name()))
	})
	group(all, concerned)
	if !sel.Apart {
		if err := checkApart(all, sel, concerned); err != nil {
			return nil, err
		}
	}
	return slices.DeleteFunc(all, func(s Service) bool { return !sel.has(s.Old) }), nil
}

// sharedBy returns what connects a service with others: its networks and the volumes that it writes to.
func (b *builder) sharedBy(spec swarm.ServiceSpec) []string {
	var out []string
	for _, n := range spec.TaskTemplate.Networks {
		if name, _ := b.networkName(n.Target); name != "" && !isPredefined(name) {
			out = append(out, "network "+name)
		}
	}
	for _, m := range dataMounts(spec) {
		out = append(out, "volume "+m.Source)
	}
	return out
}

// group assigns the same group number to services that share a network or volume, directly or through other services.
func group(services []Service, concerned func(Service) bool) {
	for i := range services {
		services[i].group = i
	}
	first := map[string]int{} // index of the first service that uses each network or volume
	for i, s := range services {
		if !concerned(s) {
			continue
		}
		for _, shared := range s.shared {
			j, seen := first[shared]
			if !seen {
				first[shared] = i
				continue
			}
			from, to := services[i].group, services[j].group
			for k := range services {
				if services[k].group == from {
					services[k].group = to
				}
			}
		}
	}
}

// checkApart returns an error if a selected service is in a group with an unselected one. They could not reach each other until
// both are in the same cluster.
func checkApart(services []Service, sel Selection, concerned func(Service) bool) error {
	for _, s := range services {
		if !sel.has(s.Old) || !concerned(s) {
			continue
		}
		var others []string
		for _, o := range services {
			if o.group == s.group && concerned(o) && !sel.has(o.Old) {
				others = append(others, cmp.Or(o.Stack(), o.Name()))
			}
		}
		if len(others) == 0 {
			continue
		}
		slices.Sort(others)
		others = slices.Compact(others)
		return fmt.Errorf("networks or volumes connect %s with %s, and they would not reach each other while only one has moved: add --only %s, or --apart if they need not",
			s.Name(), strings.Join(others, ", "), strings.Join(others, " --only "))
	}
	return nil
}
