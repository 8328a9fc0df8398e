package taskfiles

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/runner/containerspec"
	"github.com/meshd/meshd/orchestrator/placeholder"
)

// Limits for the expanded templates of secrets and configs in bytes: for a single one, and for all
// of a task together.
const (
	maxPayload  = 2 << 20
	maxPayloads = 16 << 20
)

// key identifies a secret or a config of a task by its target.
type key struct {
	secret bool
	target string
}

func secretKey(target string) key { return key{true, target} }
func configKey(target string) key { return key{false, target} }

func (k key) kind() string {
	if k.secret {
		return "secret"
	}
	return "config"
}

// payload is the content of a secret or a config.
type payload struct {
	name     string
	data     []byte
	template bool
}

// payloads contains all secrets and configs of a task, and the values for their templates.
type payloads struct {
	expander *placeholder.Expander
	env      map[string]string
	data     map[key]payload
}

// payloadsOf returns the secrets and configs that a task refers to, with the data from the
// managers.
func payloadsOf(t agent.Task) (*payloads, error) {
	p := &payloads{data: map[key]payload{}}
	p.expander = placeholder.NewExpander(containerspec.ValuesOf(t), maxPayloads, p.lookups())
	spec, err := containerspec.Expand(t)
	if err != nil {
		return p, err
	}
	p.env = environment(spec.Env)
	for _, ref := range spec.Secrets {
		i := slices.IndexFunc(t.Secrets, func(s swarm.Secret) bool { return s.ID == ref.SecretID })
		switch {
		case i < 0:
			return p, fmt.Errorf("secret %s no longer exists", ref.SecretName)
		case len(t.Secrets[i].Spec.Data) == 0:
			return p, secretPending(ref.SecretName)
		case ref.File != nil:
			s := t.Secrets[i].Spec
			p.data[secretKey(ref.File.Name)] = payload{ref.SecretName, s.Data, s.Templating != nil}
		}
	}
	for _, ref := range spec.Configs {
		i := slices.IndexFunc(t.Configs, func(c swarm.Config) bool { return c.ID == ref.ConfigID })
		switch {
		case i < 0:
			return p, fmt.Errorf("config %s no longer exists", ref.ConfigName)
		case ref.File != nil:
			c := t.Configs[i].Spec
			p.data[configKey(ref.File.Name)] = payload{ref.ConfigName, c.Data, c.Templating != nil}
		}
	}
	return p, nil
}

func environment(env []string) map[string]string {
	out := map[string]string{}
	for _, e := range env {
		if k, v, found := strings.Cut(e, "="); found {
			out[k] = v
		}
	}
	return out
}

// file returns the secret or config for a target, with its template expanded.
func (p *payloads) file(k key, dir string) (file, error) {
	f := file{target: targetPath(k.target, dir)}
	have := p.data[k]
	f.data = have.data
	if !have.template {
		return f, nil
	}
	out, err := p.expander.Expand(string(have.data))
	if errors.Is(err, placeholder.ErrTooLarge) || err == nil && len(out) > maxPayload {
		return f, fmt.Errorf("%s %s: the expanded template has more than %d bytes", k.kind(), have.name, maxPayload)
	}
	if err != nil {
		return f, fmt.Errorf("%s %s: %w", k.kind(), have.name, placeholder.Redact(err))
	}
	f.data = []byte(out)
	return f, nil
}

// lookups returns the functions that are only available in templates of secrets and configs.
// The inserted secrets and configs are not expanded again, so there can be no infinite
// recursion.
func (p *payloads) lookups() map[string]placeholder.Lookup {
	other := func(k func(string) key) placeholder.Lookup {
		return func(target string) (string, error) {
			found, ok := p.data[k(target)]
			if !ok {
				return "", fmt.Errorf("the task has no %s with the target %q", k("").kind(), target)
			}
			return string(found.data), nil
		}
	}
	return map[string]placeholder.Lookup{
		"secret": other(secretKey), "config": other(configKey),
		"env": func(name string) (string, error) {
			v, ok := p.env[name]
			if !ok {
				return "", fmt.Errorf("the task has no environment variable %q", name)
			}
			return v, nil
		},
	}
}

// secretPending returns the error for a secret whose data has not arrived yet.
func secretPending(name string) error {
	return fmt.Errorf("secret %s has not arrived from a manager yet: %w", name, errdefs.ErrUnavailable)
}
