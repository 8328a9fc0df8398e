// Package lint finds mesh.* labels that have no effect, because they are unknown, invalid or on the wrong kind of object. Docker
// accepts any label, so these are warnings and not errors.
package lint

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/attach/netopt"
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
		engine := slices.DeleteFunc(check(nil, label.OnEngine, o.Description.Engine.Labels), func(m Mistake) bool { return m.Foreign })
		return check(engine, label.OnNode, o.Spec.Labels)
	case *store.Cluster:
		return check(nil, label.OnCluster, o.Spec.Labels)
	case *store.Network:
		return check(nil, label.OnNetwork, o.Spec.Labels)
	case *store.Secret:
		return check(nil, label.OnSecret, o.Spec.Labels)
	case *store.Config:
		return check(nil, label.OnConfig, o.Spec.Labels)
	}
	return nil
}

// Service returns the first mistakes in the labels of a service, of its containers and of its volumes.
func Service(s *swarm.ServiceSpec) []Mistake {
	out := check(nil, label.OnService, s.Labels)
	c := s.TaskTemplate.ContainerSpec
	if c == nil {
		return out
	}
	own := maps.Clone(c.Labels)
	maps.DeleteFunc(own, func(key, value string) bool { // some stack files set the same labels in both places
		same, found := s.Labels[key]
		return found && same == value
	})
	out = check(out, label.OnTask, own)
	for _, m := range c.Mounts {
		if m.VolumeOptions != nil {
			out = check(out, label.OnVolume, m.VolumeOptions.Labels)
		}
	}
	return out
}

// Container returns the first mistakes in the labels of a container that belongs to no service.
func Container(labels map[string]string) []Mistake { return check(nil, label.OnContainer, labels) }

// check appends the mistakes in labels to out.
func check(out []Mistake, at label.Place, labels map[string]string) []Mistake {
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		if len(out) >= maxMistakes {
			break
		}
		if m, found := mistake(at, key); found {
			out = append(out, m)
		} else if l := at.Find(key); l != nil && invalid(l, key, labels[key]) {
			out = append(out, Mistake{Says: fmt.Sprintf("label %s on %s has an invalid value", quote(key), at), Advice: "write it like " + l.Example})
		}
	}
	return out
}

// invalid reports whether the declaration rejects a value. An empty one is how users turn a label off.
func invalid(l *label.Label, key, value string) bool {
	return value != "" && (l.Valid != nil && !l.Valid(value) || l.Check != nil && l.Check(key, value) != nil)
}

// quote also escapes backticks, because the dashboard shows text between them as a command.
func quote(key string) string { return strings.ReplaceAll(fmt.Sprintf("%.80q", key), "`", `\x60`) }

// families begin the labels of services that continue with a name or number of the user's choice. The API refuses unknown settings of
// routes, and ports that are not published.
var families = []string{label.HTTP + ".", label.Publish + ".", label.Port}

// takes reports whether a label belongs in a place. Tools that copy a container also copy netopt.Task.
func takes(at label.Place, key string) bool {
	return at.Find(key) != nil || at == label.OnContainer && key == netopt.Task ||
		at == label.OnService && slices.ContainsFunc(families, func(f string) bool { return strings.HasPrefix(key, f) })
}

func mistake(at label.Place, key string) (m Mistake, found bool) {
	if !looksOurs(key) || takes(at, key) {
		return m, false
	}
	name := quote(key)
	if advice := placeAdvice(at, key); advice != "" {
		return Mistake{Says: fmt.Sprintf("label %s has no effect on %s", name, at), Advice: advice}, true
	}
	m.Says = fmt.Sprintf("unknown label %s on %s has no effect", name, at)
	switch likely := closest(key); {
	case likely == "":
		m.Advice, m.Foreign = "remove it, or look up its name in docs/reference.md", true
		return m, strings.HasPrefix(key, prefix)
	case takes(at, likely):
		m.Advice = "you probably mean " + likely
	default:
		m.Advice = "you probably mean " + likely + "; " + placeAdvice(at, likely)
	}
	return m, true
}

// placeAdvice says where a label belongs. It returns "" if the label is unknown.
func placeAdvice(at label.Place, key string) string {
	switch {
	case key == label.Encrypt && at == label.OnNetwork:
		return "create the network with --opt encrypted"
	case takes(label.OnService, key):
		return "set it on the service, with --label or under deploy.labels in a stack file"
	case takes(label.OnTask, key):
		return "set it on the containers of a service, with --container-label or under labels (not deploy.labels) in a stack file"
	case takes(label.OnNode, key):
		return "set it on a node, with docker node update --label-add"
	case takes(label.OnVolume, key):
		return "set it on a volume"
	case takes(label.OnCluster, key):
		return "it is a setting of the whole cluster; see docs/reference.md"
	case takes(label.OnEngine, key):
		return "remove it; meshd sets it on the engine of each node"
	}
	return ""
}
