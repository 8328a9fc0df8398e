// Package order parses the labels that set the startup order of a deploy, which are a service's dependencies and its
// pre-start hooks. It decides whether a new version of a service has to wait, and records that as a hold (store.Hold).
// Package services then waits for the dependencies, runs the hooks and ends the hold.
//
// A version that waits is stored at once, because clients expect to read back what they sent. Meanwhile, the leader
// reconciles the previous version. A hook is a task with its own template, so nodes run it like any other task.
//
// # Limits
//
//   - The previous version keeps its ports during the wait, so moving a port to a dependency takes two deploys.
//   - No service waits for a scheduled job, or for a service with zero replicas.
//   - A hook reserves no resources, and gets no volumes with the slot in their name.
package order

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// Condition is what the tasks of a dependency have to reach.
type Condition string

// The conditions. Healthy is the default.
const (
	Started   Condition = "started"
	Healthy   Condition = "healthy"
	Completed Condition = "completed"
)

const (
	optionalSuffix  = ":optional"
	maxDependencies = 256
)

var serviceName = regexp.MustCompile(`^[a-zA-Z0-9_.-]+$`)

// Dependency is an entry of label.After.
type Dependency struct {
	Name      string
	Condition Condition
	// Optional is set if the deploy goes on when the service is missing or fails.
	Optional bool
}

// String returns the dependency as it is written in the label.
func (d Dependency) String() string {
	text := d.Name + ":" + string(d.Condition)
	if d.Optional {
		text += optionalSuffix
	}
	return text
}

// ParseAfter parses the value of label.After.
func ParseAfter(value string) (out []Dependency, _ error) {
	for entry := range strings.SplitSeq(value, ",") {
		if entry = strings.TrimSpace(entry); entry == "" {
			continue
		}
		rest, optional := strings.CutSuffix(entry, optionalSuffix)
		name, condition, given := strings.Cut(rest, ":")
		d := Dependency{name, Healthy, optional}
		if given {
			d.Condition = Condition(strings.TrimSpace(condition))
		}
		switch {
		case len(name) > 255 || !serviceName.MatchString(name):
			return nil, fmt.Errorf("label %s: %.80q is not the name of a service; write a list such as db,migrate:completed", label.After, name)
		case !slices.Contains([]Condition{Started, Healthy, Completed}, d.Condition):
			return nil, fmt.Errorf("label %s: the condition %.80q of %s is not one of started, healthy, completed", label.After, condition, name)
		case len(out) == maxDependencies:
			return nil, fmt.Errorf("label %s: more than %d services", label.After, maxDependencies)
		}
		out = append(out, d)
	}
	return out, nil
}

// Dependencies returns the dependencies of a stored service.
func Dependencies(s *store.Service) []Dependency {
	all, _ := ParseAfter(s.Spec.Labels[label.After]) // the API rejects invalid labels
	return all
}

// Find returns the service that the dependency of s names, or nil. A service of the same stack comes first. Only an admin's label
// leads to any other.
func (d Dependency) Find(s *store.Service, byName func(string) *store.Service) *store.Service {
	confined := slices.Contains(s.Confined.After, s.Spec.Labels[label.After])
	for _, name := range []string{s.Stack() + "_" + d.Name, d.Name} {
		if found := byName(name); found != nil && (!confined || found.Stack() == s.Stack()) {
			return found
		}
	}
	return nil
}

// CheckCycle returns an error if a service waits for itself. after returns the services that a service waits for.
func CheckCycle(service string, after func(string) []string) error {
	seen := map[string]bool{}
	var visit func(path []string) error
	visit = func(path []string) error {
		for _, next := range after(path[len(path)-1]) {
			if next == service {
				return fmt.Errorf("the dependencies form a cycle: %s -> %s", strings.Join(path, " -> "), service)
			}
			if seen[next] {
				continue
			}
			seen[next] = true
			if err := visit(append(path, next)); err != nil {
				return err
			}
		}
		return nil
	}
	return visit([]string{service})
}
