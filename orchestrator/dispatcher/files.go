package dispatcher

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// filesOf returns the secrets and configs of a template, each once, in the versions that it pins.
func filesOf(v *store.View, template swarm.TaskSpec) (secrets []swarm.Secret, configs []swarm.Config) {
	pins, seen := store.PinsOf(template), map[string]bool{}
	for _, ref := range template.ContainerSpec.Secrets {
		if o, c := v.Secret(ref.SecretID), v.Content(ref.SecretID, pins[ref.SecretID]); o != nil && c != nil && !seen[o.ID] {
			file := o.Secret
			file.Spec.Data, file.Spec.Templating = c.Data, c.Templating
			secrets, seen[o.ID] = append(secrets, file), true
		}
	}
	for _, ref := range template.ContainerSpec.Configs {
		if o, c := v.Config(ref.ConfigID), v.Content(ref.ConfigID, pins[ref.ConfigID]); o != nil && c != nil && !seen[o.ID] {
			file := o.Config
			file.Spec.Data, file.Spec.Templating = c.Data, c.Templating
			configs, seen[o.ID] = append(configs, file), true
		}
	}
	return secrets, configs
}

// pendingReload returns the reload that a task's node has to do, or the zero value.
func pendingReload(t *store.Task) protocol.Reload {
	if !t.Reloading() {
		return protocol.Reload{}
	}
	return protocol.Reload{Number: t.Reload.Number, Signal: t.Reload.Signal}
}

// finishReload ends the reload of a task if its status has the result.
func finishReload(t *store.Task) {
	r := pendingReload(t)
	if !r.EndsWith(t.Status.Message) {
		return
	}
	ended := *t.Reload
	ended.Pending, t.Reload = false, &ended
	if t.Status.Message == r.Failed() {
		t.SpecVersion = ended.From
	}
}
