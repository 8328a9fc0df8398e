package order

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/distribution/reference"
	"github.com/google/shlex"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

const maxHooks = 32

// Hook is a step of label.PreStart. The fields mean the same as in Compose. Those that are not set come from the service.
type Hook struct {
	Command     []string          `json:"command,omitzero"`
	Entrypoint  []string          `json:"entrypoint,omitzero"`
	Image       string            `json:"image,omitempty"`
	User        string            `json:"user,omitempty"`
	WorkingDir  string            `json:"working_dir,omitempty"`
	Environment map[string]string `json:"environment,omitempty"`
}

// ParseHooks parses the value of label.PreStart: a command line, or a list of hooks in JSON.
func ParseHooks(value string) (hooks []Hook, err error) {
	switch value = strings.TrimSpace(value); {
	case value == "":
	case value[0] == '[', value[0] == '{':
		hooks, err = parseList(value)
	default:
		hooks, err = parseLine(value)
	}
	if err != nil {
		return nil, fmt.Errorf("label %s: %w", label.PreStart, err)
	}
	for i, h := range hooks {
		if err := h.Check(); err != nil {
			return nil, fmt.Errorf("label %s: step %d: %w", label.PreStart, i+1, err)
		}
	}
	return hooks, nil
}

func parseLine(line string) ([]Hook, error) {
	words, err := shlex.Split(line)
	if err != nil {
		return nil, err
	}
	for _, operator := range []string{"&&", "||", "|", "<", ">", ">>"} {
		if slices.Contains(words, operator) {
			return nil, fmt.Errorf("%s needs a shell: write sh -c '...'", operator)
		}
	}
	return []Hook{{Command: words}}, nil
}

func parseList(text string) (hooks []Hook, _ error) {
	in := json.NewDecoder(strings.NewReader(text))
	in.DisallowUnknownFields()
	switch err := in.Decode(&hooks); {
	case err != nil:
		return nil, fmt.Errorf(`not a list such as [{"command": ["./app", "migrate"]}]: %w`, err)
	case in.InputOffset() < int64(len(text)):
		return nil, errors.New("there is text after the list")
	case len(hooks) > maxHooks:
		return nil, fmt.Errorf("more than %d steps", maxHooks)
	}
	return hooks, nil
}

// Check returns an error if the hook cannot run.
func (h Hook) Check() error {
	switch {
	case len(h.Command)+len(h.Entrypoint)+len(h.Environment) == 0 && h.Image == "":
		return errors.New("the command is missing")
	case len(h.Command) > 0 && strings.ContainsRune(h.Command[0], '\u00a0'):
		return fmt.Errorf("the command %.80q has a no-break space; use a plain one", h.Command[0])
	case h.Image != "" && registryOf(h.Image) == "":
		return fmt.Errorf("%.80q is not the name of an image", h.Image)
	case h.WorkingDir != "" && !path.IsAbs(h.WorkingDir):
		return fmt.Errorf("working_dir is %.80q, it must begin with a /", h.WorkingDir)
	}
	for name := range h.Environment {
		if name == "" || strings.Contains(name, "=") {
			return fmt.Errorf("%.80q is not the name of a variable", name)
		}
	}
	return nil
}

// Hooks returns the hooks of a stored service.
func Hooks(s *store.Service) []Hook {
	all, _ := ParseHooks(s.Spec.Labels[label.PreStart]) // the API rejects invalid labels
	return all
}

// Spec derives the hook's template from a version of the service. It has no number yet. Steps count from 1.
func (h Hook) Spec(version *store.Spec, step int) *store.Spec {
	s := *version
	s.Meta, s.Number, s.Hook = swarm.Meta{}, 0, true
	t, own := &s.Template, copyOf(version.Template.ContainerSpec)
	t.ContainerSpec = h.container(*own, step)
	t.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}
	// The hook must find room beside the tasks that it precedes.
	t.Placement, t.Resources = copyOf(t.Placement), copyOf(t.Resources)
	t.Placement.MaxReplicas, t.Resources.Reservations = 0, nil
	if registryOf(t.ContainerSpec.Image) != registryOf(own.Image) {
		s.RegistryAuth = ""
	}
	return &s
}

func (h Hook) container(c swarm.ContainerSpec, step int) *swarm.ContainerSpec {
	c.Image, c.User, c.Dir = cmp.Or(h.Image, c.Image), cmp.Or(h.User, c.User), cmp.Or(h.WorkingDir, c.Dir)
	if h.Command != nil {
		c.Args = h.Command
	}
	switch {
	case len(h.Entrypoint) > 0:
		c.Command = h.Entrypoint
	case h.Entrypoint != nil: // an empty list turns the image's entrypoint off
		c.Command, c.Args = c.Args, nil
	}
	c.Env = slices.Clone(c.Env)
	for _, name := range slices.Sorted(maps.Keys(h.Environment)) {
		c.Env = slices.DeleteFunc(c.Env, func(e string) bool { return strings.HasPrefix(e+"=", name+"=") })
		c.Env = append(c.Env, name+"="+h.Environment[name])
	}
	labels := map[string]string{}
	maps.Copy(labels, c.Labels)
	labels[label.PreStart] = strconv.Itoa(step) // so that the template equals no version of the service
	c.Labels, c.Hostname = labels, ""
	c.Healthcheck = &container.HealthConfig{Test: []string{"NONE"}}
	c.Mounts = slices.DeleteFunc(slices.Clone(c.Mounts), volumes.PerSlot)
	return &c
}

// registryOf returns the registry in the name of an image, or "" if the name is invalid.
func registryOf(image string) string {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return ""
	}
	return reference.Domain(named)
}

// copyOf returns a shallow copy of *p, or the zero value if p is nil.
func copyOf[T any](p *T) *T {
	if p == nil {
		return new(T)
	}
	return new(*p)
}
