package compose

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	dockerloader "github.com/docker/cli/cli/compose/loader"
	"github.com/mattn/go-shellwords"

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

// convertOrder turns what version 3.x cannot express into labels: pre_start, and the conditions of depends_on.
func (r *stackConfig) convertOrder(s types.ServiceConfig, service map[string]any) error {
	var wanted []order.Dependency
	for name, d := range s.DependsOn {
		wanted = append(wanted, order.Dependency{Name: name, Condition: cmp.Or(conditions[d.Condition], order.Started), Optional: !d.Required})
		if d.Restart {
			r.ignore(s.Name, "depends_on.restart")
		}
	}
	if _, err := r.addDependencies(s.Name, wanted); err != nil {
		return err
	}
	_ = eachMap(service["pre_start"], func(step map[string]any) error { // the function returns no error
		for key, value := range step {
			if value != nil && !slices.Contains(hookKeys, key) && !strings.HasPrefix(key, "x-") {
				r.ignore(s.Name, "pre_start."+key)
			}
		}
		return nil
	})
	delete(service, "pre_start")
	return addHooks(s, service)
}

// checkHookLines refuses a step such as "migrate && seed". compose-go would drop all but its first command, and the step would succeed.
func (s *composeSource) checkHookLines() error {
	for _, file := range s.allFiles() {
		config, _ := dockerloader.ParseYAML(file.text) // the loader reports errors
		for name, service := range services(config) {
			err := eachMap(service["pre_start"], func(step map[string]any) error {
				line, _ := step["command"].(string)
				parser := shellwords.NewParser()
				if _, err := parser.Parse(line); err == nil && parser.Position >= 0 {
					return fmt.Errorf("services.%s.pre_start: %q needs a shell: write sh -c '...'", name, line)
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// addHooks sets label.PreStart if the service has pre_start.
func addHooks(s types.ServiceConfig, service map[string]any) error {
	if len(s.PreStart) == 0 {
		return nil
	}
	if labelOf(service, label.PreStart) != "" {
		return fmt.Errorf("services.%s.pre_start: the service also has the label %s; keep one of them", s.Name, label.PreStart)
	}
	hooks := make([]order.Hook, len(s.PreStart))
	for i, step := range s.PreStart {
		hooks[i] = order.Hook{
			Command: step.Command, Entrypoint: step.Entrypoint, User: step.User, WorkingDir: step.WorkingDir,
			Environment: step.Environment.Resolve(os.LookupEnv).ToMapping(),
		}
		if step.Image != s.Image { // the service's own image gets a digest later
			hooks[i].Image = step.Image
		}
		if err := hooks[i].Check(); err != nil {
			return fmt.Errorf("services.%s.pre_start.%d: %w", s.Name, i, err)
		}
	}
	text, err := json.Marshal(hooks)
	setLabel(service, label.PreStart, string(text))
	return err
}

// moveDependencies turns the lists of depends_on into labels, and refuses cycles.
func (r *stackConfig) moveDependencies() (err error) {
	all, after := services(r.config), map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		var wanted []order.Dependency
		list, _ := all[name]["depends_on"].([]any)
		for _, other := range list {
			wanted = append(wanted, order.Dependency{Name: fmt.Sprint(other), Condition: order.Started})
		}
		delete(all[name], "depends_on")
		if after[name], err = r.addDependencies(name, wanted); err != nil {
			return err
		}
		if err := order.CheckCycle(name, func(name string) []string { return after[name] }); err != nil {
			return fmt.Errorf("services.%s.depends_on: %w", name, err)
		}
	}
	return nil
}

// addDependencies adds those services to label.After that it does not name yet, and returns all names in it.
func (r *stackConfig) addDependencies(name string, wanted []order.Dependency) (names []string, _ error) {
	service := mapAt(r.config, "services", name)
	all, err := order.ParseAfter(labelOf(service, label.After))
	if err != nil && !r.source.raw {
		return nil, fmt.Errorf("services.%s.deploy.labels: %w", name, err)
	}
	slices.SortFunc(wanted, func(a, b order.Dependency) int { return cmp.Compare(a.Name, b.Name) })
	for _, d := range wanted {
		switch {
		case slices.ContainsFunc(all, func(o order.Dependency) bool { return o.Name == d.Name }):
		case mapAt(r.config, "services", d.Name) == nil:
			r.ignore(name, "depends_on."+d.Name+" (no such service)")
		default:
			all = append(all, d)
			setLabel(service, label.After, strings.TrimPrefix(labelOf(service, label.After)+","+d.String(), ","))
			if d.Condition == order.Completed {
				runOnce(mapAt(r.config, "services", d.Name))
			}
		}
	}
	for _, d := range all {
		names = append(names, d.Name)
	}
	return names, nil
}

// runOnce keeps a service whose completion is awaited from being restarted, as in Compose. It does not become a job, because a service
// that exists cannot change its mode.
func runOnce(service map[string]any) {
	if mode, _ := mapAt(service, "deploy")["mode"].(string); strings.HasSuffix(mode, "-job") || labelOf(service, label.Once) != "" {
		return
	}
	setLabel(service, label.Once, "true")
	if service["restart"] == "no" {
		delete(service, "restart")
	}
}

// anyHooks returns label.PreStart of some service, or "" if none has it.
func (r *stackConfig) anyHooks() (hooks string) {
	for _, service := range services(r.config) {
		hooks = cmp.Or(hooks, labelOf(service, label.PreStart))
	}
	return hooks
}

func labelOf(service map[string]any, key string) string {
	value, _ := mapAt(service, "deploy", "labels")[key].(string)
	return value
}

func setLabel(service map[string]any, key, value string) {
	child(child(service, "deploy"), "labels")[key] = value
}

// pinHooks replaces the images of pre-start steps that are in refs, which has references with digests by name and tag. Managers pin only
// the image of the service itself.
func (r *stackConfig) pinHooks(refs map[string]string) {
	for _, service := range services(r.config) {
		hooks, _ := order.ParseHooks(labelOf(service, label.PreStart)) // the API reports an invalid label
		for i, h := range hooks {
			if name, _ := images.Tagged(h.Image); refs[name] != "" {
				hooks[i].Image = refs[name]
				text, _ := json.Marshal(hooks) // they have only strings
				setLabel(service, label.PreStart, string(text))
			}
		}
	}
}
