package specs

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/meshd/meshd/cmd/meshctl/images"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/order"
)

// conditions translates the conditions of depends_on.
var conditions = map[string]order.Condition{
	types.ServiceConditionStarted:               order.Started,
	types.ServiceConditionHealthy:               order.Healthy,
	types.ServiceConditionCompletedSuccessfully: order.Completed,
}

// hookKeys lists the keys of a step of pre_start that have an effect.
var hookKeys = []string{"command", "entrypoint", "image", "user", "working_dir", "environment"}

// addHooks turns pre_start into label.PreStart.
func (s *Stack) addHooks(written types.ServiceConfig) error {
	service := s.Services[written.Name]
	if len(written.PreStart) == 0 {
		return nil
	}
	if service.Deploy.Labels[label.PreStart] != "" {
		return fmt.Errorf("services.%s.pre_start: the service also has the label %s; keep one of them", written.Name, label.PreStart)
	}
	hooks := make([]order.Hook, len(written.PreStart))
	for i, step := range written.PreStart {
		for key := range writtenKeys(reflect.ValueOf(step)) {
			if !slices.Contains(hookKeys, key) {
				s.ignore(written.Name, "pre_start."+key)
			}
		}
		hooks[i] = order.Hook{
			Command: step.Command, Entrypoint: step.Entrypoint, User: step.User, WorkingDir: step.WorkingDir,
			Environment: step.Environment.Resolve(s.project.Environment.Resolve).ToMapping(),
		}
		if step.Image != written.Image { // the service's own image gets a digest later
			hooks[i].Image = step.Image
		}
		if err := hooks[i].Check(); err != nil {
			return fmt.Errorf("services.%s.pre_start.%d: %w", written.Name, i, err)
		}
	}
	text, err := json.Marshal(hooks)
	service.setLabel(label.PreStart, string(text))
	return err
}

// addConditions adds the long form of depends_on to label.After.
func (s *Stack) addConditions(written types.ServiceConfig) {
	for _, name := range sorted(written.DependsOn) {
		d := written.DependsOn[name]
		s.addDependency(written.Name, order.Dependency{
			Name: name, Condition: cmp.Or(conditions[d.Condition], order.Started), Optional: !d.Required,
		})
		if d.Restart {
			s.ignore(written.Name, "depends_on.restart")
		}
	}
}

// addOrder adds the lists of depends_on to label.After, and refuses cycles.
func (s *Stack) addOrder() error {
	after := map[string][]string{}
	for _, name := range sorted(s.Services) {
		for _, other := range slices.Sorted(slices.Values(s.Services[name].DependsOn)) {
			s.addDependency(name, order.Dependency{Name: other, Condition: order.Started})
		}
		all, err := order.ParseAfter(s.Services[name].Deploy.Labels[label.After])
		if err != nil {
			return fmt.Errorf("services.%s.deploy.labels: %w", name, err)
		}
		for _, d := range all {
			after[name] = append(after[name], d.Name)
		}
		if err := order.CheckCycle(name, func(name string) []string { return after[name] }); err != nil {
			return fmt.Errorf("services.%s.depends_on: %w", name, err)
		}
	}
	return nil
}

// addDependency adds a service to label.After of another one, unless that names it.
func (s *Stack) addDependency(name string, d order.Dependency) {
	service, other := s.Services[name], s.Services[d.Name]
	list := service.Deploy.Labels[label.After]
	all, _ := order.ParseAfter(list) // addOrder reports the error
	switch {
	case slices.ContainsFunc(all, func(o order.Dependency) bool { return o.Name == d.Name }):
	case other == nil:
		s.ignore(name, "depends_on."+d.Name+" (no such service)")
	default:
		service.setLabel(label.After, strings.TrimPrefix(list+","+d.String(), ","))
		if d.Condition == order.Completed {
			other.RunOnce()
		}
	}
}

// RunOnce keeps a service whose completion is awaited from being restarted, as in Compose. It does not become a job, because a service
// that exists cannot change its mode.
func (s *Service) RunOnce() {
	if strings.HasSuffix(s.Deploy.Mode, "-job") || s.Deploy.Labels[label.Once] != "" {
		return
	}
	s.setLabel(label.Once, "true")
	if s.Restart == types.RestartPolicyNo {
		s.Restart = ""
	}
}

// pinHooks replaces the images of pre-start steps that are in refs. Managers pin only the image of the service itself.
func pinHooks(labels, refs map[string]string) {
	hooks, _ := order.ParseHooks(labels[label.PreStart]) // the API reports an invalid label
	for i, h := range hooks {
		if name, _ := images.Tagged(h.Image); refs[name] != "" {
			hooks[i].Image = refs[name]
			text, _ := json.Marshal(hooks) // they have only strings
			labels[label.PreStart] = string(text)
		}
	}
}
