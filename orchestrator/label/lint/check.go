// Package lint finds mesh.* labels that have no effect, because they are unknown or on the wrong kind of object. Docker accepts any
// label, so these are warnings and not errors.
//
// This package is internal to meshd. Other modules should not import it.
package lint

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// maxMistakes limits the work and the text for one object, which can have thousands of labels.
const maxMistakes = 20

// Mistake describes a label without effect. Its texts never contain the label's value.
type Mistake struct {
	Says, Advice string
	// Foreign is set if the label resembles none of meshd's, so that it may belong to another program.
	Foreign bool
}

// Warnings returns one line for each mistake.
func Warnings(mistakes []Mistake) (out []string) {
	for _, m := range mistakes {
		out = append(out, m.Says+": "+m.Advice)
	}
	return out
}

// Object returns the first mistakes in all labels of a stored object.
func Object(o store.Object) []Mistake {
	switch o := o.(type) {
	case *store.Service:
		return Service(&o.Spec)
	case *store.Node:
		// A later version of meshd may add labels to its engine.
		engine := slices.DeleteFunc(check(nil, onEngine, o.Description.Engine.Labels), func(m Mistake) bool { return m.Foreign })
		return check(engine, onNode, o.Spec.Labels)
	case *store.Cluster:
		return check(nil, onCluster, o.Spec.Labels)
	case *store.Network:
		return check(nil, onNetwork, o.Spec.Labels)
	case *store.Secret:
		return check(nil, onSecret, o.Spec.Labels)
	case *store.Config:
		return check(nil, onConfig, o.Spec.Labels)
	}
	return nil
}

// Service returns the first mistakes in the labels of a service, of its containers and of its volumes.
func Service(s *swarm.ServiceSpec) []Mistake {
	out := check(nil, onService, s.Labels)
	c := s.TaskTemplate.ContainerSpec
	if c == nil {
		return out
	}
	own := maps.Clone(c.Labels)
	maps.DeleteFunc(own, func(key, value string) bool { // some stack files set the same labels in both places
		same, found := s.Labels[key]
		return found && same == value
	})
	out = check(out, onTask, own)
	for _, m := range c.Mounts {
		if m.VolumeOptions != nil {
			out = check(out, onVolume, m.VolumeOptions.Labels)
		}
	}
	return out
}

// Container returns the first mistakes in the labels of a container that belongs to no service.
func Container(labels map[string]string) []Mistake { return check(nil, onContainer, labels) }

// check appends the mistakes in labels to out.
func check(out []Mistake, at place, labels map[string]string) []Mistake {
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		if len(out) >= maxMistakes {
			break
		}
		if m, found := mistake(at, key); found {
			out = append(out, m)
		}
	}
	return out
}

func mistake(at place, key string) (m Mistake, found bool) {
	if !looksOurs(key) || at.takes(key) {
		return m, false
	}
	name := strings.ReplaceAll(fmt.Sprintf("%.80q", key), "`", `\x60`) // the dashboard shows text in backticks as a command
	if advice := placeAdvice(at, key); advice != "" {
		return Mistake{Says: fmt.Sprintf("label %s has no effect on %s", name, at), Advice: advice}, true
	}
	m.Says = fmt.Sprintf("unknown label %s on %s has no effect", name, at)
	switch likely := closest(key); {
	case likely == "":
		m.Advice, m.Foreign = "remove it, or look up its name in docs/reference.md", true
		return m, strings.HasPrefix(key, prefix)
	case at.takes(likely):
		m.Advice = "you probably mean " + likely
	default:
		m.Advice = "you probably mean " + likely + "; " + placeAdvice(at, likely)
	}
	return m, true
}

// placeAdvice says where a label belongs. It returns "" if the label is unknown.
func placeAdvice(at place, key string) string {
	switch {
	case key == label.Encrypt && at == onNetwork:
		return "create the network with --opt encrypted"
	case onService.takes(key):
		return "set it on the service, with --label or under deploy.labels in a stack file"
	case onTask.takes(key):
		return "set it on the containers of a service, with --container-label or under labels (not deploy.labels) in a stack file"
	case onNode.takes(key):
		return "set it on a node, with docker node update --label-add"
	case onVolume.takes(key):
		return "set it on a volume"
	case onCluster.takes(key):
		return "it is a setting of the whole cluster; see docs/reference.md"
	case onEngine.takes(key):
		return "remove it; meshd sets it on the engine of each node"
	}
	return ""
}
