// Package lint finds mesh.* labels that have no effect, because they are unknown, invalid or on the wrong kind of
// object. The API rejects such a label if it is new and may be meant to restrict access. It warns about the others.
package lint

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// maxMistakes and maxUnknown limit the text and the work for one object, which can have thousands of labels.
const maxMistakes, maxUnknown = 20, 500

// Mistake describes a label without effect. Its texts never contain the label's value.
type Mistake struct {
	Says, Advice string
	// Foreign is set if the label resembles none of meshd's, so that it may belong to another program.
	Foreign bool
	// Lost is set if it is, or resembles, a label of meshd that would have an effect elsewhere. Restricts is set if that limits access.
	Lost, Restricts bool
}

// Error implements error.
func (m Mistake) Error() string { return m.Says + ": " + m.Advice }

// restricting begin the labels that limit access.
var restricting = []string{label.Publish, label.HTTP, "mesh.allow", label.Policy, label.API, label.Encrypt}

func restricts(key string) bool {
	return slices.ContainsFunc(restricting, func(name string) bool { return strings.HasPrefix(strings.ToLower(key)+".", name+".") })
}

// CheckRestrictions returns the first label that would limit access in another place or spelling, and is not among those before.
func CheckRestrictions(at label.Place, labels, before map[string]string) error {
	labels = maps.Clone(labels)
	maps.DeleteFunc(labels, func(key, _ string) bool { return before[key] != "" })
	for _, m := range check(nil, at, labels) {
		if m.Restricts {
			return errdefs.ErrInvalidArgument.WithMessage(m.Error())
		}
	}
	return nil
}

// Warnings returns one line for each mistake.
func Warnings(mistakes []Mistake) (out []string) {
	for _, m := range mistakes {
		out = append(out, m.Error())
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
	c := cmp.Or(s.TaskTemplate.ContainerSpec, &swarm.ContainerSpec{})
	out := check(nil, label.OnService, without(s.Labels, c.Labels, func(key string) bool {
		return takes(label.OnTask, key) && !takes(label.OnService, key)
	}))
	out = check(out, label.OnTask, without(c.Labels, s.Labels, func(string) bool { return true }))
	for _, m := range c.Mounts {
		if m.VolumeOptions != nil {
			out = check(out, label.OnVolume, m.VolumeOptions.Labels)
		}
	}
	return out
}

// without returns the labels except for the matching ones that others has too. Some stack files set the same labels in both places.
func without(labels, others map[string]string, match func(key string) bool) map[string]string {
	labels = maps.Clone(labels)
	maps.DeleteFunc(labels, func(key, value string) bool {
		same, found := others[key]
		return found && same == value && match(key)
	})
	return labels
}

// Container returns the first mistakes in the labels of a container that belongs to no service.
func Container(labels map[string]string) []Mistake { return check(nil, label.OnContainer, labels) }

// check appends the mistakes in labels to out. If there are too many, it keeps those that weigh most.
func check(out []Mistake, at label.Place, labels map[string]string) []Mistake {
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		if len(out) >= maxUnknown {
			break
		}
		if m, found := mistake(at, key); found {
			out = append(out, m)
		} else if l := at.Find(key); l != nil && invalid(l, key, labels[key]) {
			out = append(out, Mistake{Says: fmt.Sprintf("label %s on %s has an invalid value", quote(key), at), Advice: "write it like " + l.Example})
		}
	}
	if len(out) > maxMistakes {
		slices.SortStableFunc(out, func(a, b Mistake) int { return b.weight() - a.weight() })
	}
	return out[:min(len(out), maxMistakes)]
}

func (m Mistake) weight() int {
	switch {
	case m.Restricts:
		return 2
	case m.Lost:
		return 1
	}
	return 0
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
		return Mistake{Says: fmt.Sprintf("label %s has no effect on %s", name, at), Advice: advice, Lost: true, Restricts: restricts(key)}, true
	}
	m.Says = fmt.Sprintf("unknown label %s on %s has no effect", name, at)
	likely := closest(key)
	m.Restricts = restricts(key) || restricts(likely)
	switch m.Lost = m.Restricts || likely != ""; {
	case likely == "":
		m.Advice, m.Foreign = "remove it, or look up its name in docs/reference.md", !m.Lost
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
