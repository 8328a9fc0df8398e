package netpolicy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/overlay/policy"
)

// CheckLabels returns an error if the labels of a service or a container do not parse.
func CheckLabels(labels map[string]string) error {
	return cmp.Or(check(labels, label.AllowFrom, policy.ParseFrom), check(labels, label.AllowTo, policy.ParseTo), check(labels, label.Policy, ParseMode))
}

func check[T any](labels map[string]string, l string, parse func(string) (T, error)) error {
	if text, found := labels[l]; found {
		if _, err := parse(text); err != nil {
			return invalid("label %s: %v", l, err)
		}
	}
	return nil
}

func invalid(format string, args ...any) error {
	return errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf(format, args...))
}

// Asks reports whether the labels of a service or a container ask for a policy.
func Asks(labels map[string]string) bool {
	return Subject{Labels: labels}.hasRules() || modeIn(labels, label.Policy) != Allow
}

// AdmitService returns an error if the policy of a spec is invalid or cannot be enforced. old is nil for a new service.
func AdmitService(v *store.View, spec *swarm.ServiceSpec, old *store.Service) error {
	s, before := Spec(spec), Subject{}
	if old != nil {
		before = Service(old)
	}
	unseen := UnseenNetwork(v, s.Networks)
	if old != nil && maps.Equal(label.OfPolicy(s.Labels), label.OfPolicy(before.Labels)) &&
		s.enforced(v) == before.enforced(v) && unseen == UnseenNetwork(v, before.Networks) {
		return nil // what is stored must not prevent other changes
	}
	if Asks(s.Labels) {
		if err := CheckLabels(s.Labels); err != nil {
			return err
		}
	}
	switch mode, origin := s.Mode(v); {
	case unseen != "" && Asks(s.Labels):
		return invalid("a service on network %s cannot have a network policy, because meshd filters only overlay networks", unseen)
	case unseen != "" && mode == Deny && s.Closed(v):
		return invalid("%s denies by default, but meshd cannot filter network %s: use only overlay networks, or exempt the service with the label %s=%s",
			origin, unseen, label.Policy, Allow)
	case old != nil && s.enforced(v):
		return checkNodes(v, func(t *store.Task) bool { return t.ServiceID == old.ID })
	}
	return nil
}

// enforced reports whether the subject's policy refuses connections.
func (s Subject) enforced(v *store.View) bool {
	mode, _ := s.Mode(v)
	return mode != Audit && s.Closed(v)
}

// UnseenNetwork returns the name of the first network whose packets do not pass meshd, or "" if there is none.
func UnseenNetwork(v *store.View, networks []swarm.NetworkAttachmentConfig) string {
	for _, a := range networks {
		switch n := network(v, a.Target); {
		case n != nil && n.NodeLocal():
			return n.Spec.Name
		case a.Target == "host" || a.Target == "bridge":
			return a.Target
		}
	}
	return ""
}

// checkNodes returns an error if a matching task is on a node that cannot enforce a policy. The leader would shut that task down.
func checkNodes(v *store.View, match func(*store.Task) bool) error {
	affected := func(t *store.Task) bool {
		return tasklife.Wanted(t) && tasklife.Placed(t) && !tasklife.Ended(t) && match(t)
	}
	for _, n := range v.Nodes() {
		if n.Supports(capability.NetworkPolicy) {
			continue
		}
		tasks := v.TasksOnNode(n.ID)
		if i := slices.IndexFunc(tasks, affected); i >= 0 {
			s, _ := Task(v, tasks[i])
			return errdefs.ErrFailedPrecondition.WithMessage(fmt.Sprintf(
				"node %s has %s %s, but cannot enforce network policy: upgrade its kernel, or move its containers to other nodes",
				cmp.Or(n.Hostname(), n.ID), cmp.Or(s.Kind, "task"), cmp.Or(s.Name, tasks[i].ID)))
		}
	}
	return nil
}

// admitDefault returns an error if a default cannot be enforced for its members.
func admitDefault(v *store.View, mode Mode, member func(Subject) bool) error {
	if mode == Allow {
		return nil
	}
	return checkNodes(v, func(t *store.Task) bool {
		s, found := Task(v, t)
		return mode == Deny && found && !s.has(label.Policy) && member(s)
	})
}

// AdmitNetwork returns an error if the default of a new or changed network is invalid or cannot be enforced.
func AdmitNetwork(v *store.View, n *store.Network) error {
	if err := check(n.Spec.Labels, label.Policy, ParseMode); err != nil {
		return err
	}
	switch mode := modeIn(n.Spec.Labels, label.Policy); {
	case mode != Allow && n.NodeLocal():
		return invalid("network %s cannot have a default policy, because meshd filters only overlay networks", n.Spec.Name)
	case mode != Allow && n.Spec.Ingress:
		return invalid("the ingress network cannot have a default policy: set one for a stack or another network")
	default:
		return admitDefault(v, mode, func(s Subject) bool { return s.On(v, n.ID) })
	}
}

// On reports whether the subject is on the network with this ID.
func (s Subject) On(v *store.View, id string) bool {
	return slices.ContainsFunc(s.Networks, func(a swarm.NetworkAttachmentConfig) bool {
		n := network(v, a.Target)
		return n != nil && n.ID == id
	})
}

// CheckSwarmLabels returns an error if the restricted ranges or the default of a stack do not parse.
func CheckSwarmLabels(labels map[string]string) error {
	for _, l := range slices.Sorted(maps.Keys(labels)) {
		if stack, found := strings.CutPrefix(l, label.PolicyOfStack); found {
			if !policy.ValidName(stack) {
				return invalid("invalid name of a stack: %.80q", stack)
			}
			if err := check(labels, l, ParseMode); err != nil {
				return err
			}
		}
	}
	return check(labels, label.Restricted, policy.ParseRanges)
}

// AdmitSwarm returns the labels that the swarm has after an update, or an error if their policy is invalid or cannot be enforced.
// It keeps the labels of policy that the update omits, because some clients drop all labels. The mode allow and an empty list remove them.
func AdmitSwarm(v *store.View, want map[string]string) (map[string]string, error) {
	old, next := v.Cluster().Spec.Labels, map[string]string{}
	for l, text := range old {
		if l == label.Restricted || strings.HasPrefix(l, label.PolicyOfStack) {
			next[l] = text
		}
	}
	maps.Copy(next, want)
	for _, l := range slices.Sorted(maps.Keys(want)) {
		stack, isDefault := strings.CutPrefix(l, label.PolicyOfStack)
		err := CheckSwarmLabels(map[string]string{l: want[l]})
		switch stored, found := old[l]; {
		case isDefault && want[l] == Allow.String(), l == label.Restricted && want[l] == "":
			delete(next, l)
			continue
		case found && stored == want[l]:
			continue
		case isDefault:
			err = cmp.Or(err, admitDefault(v, modeIn(want, l), func(s Subject) bool { return s.Stack == stack }))
		case l == label.Restricted:
			err = cmp.Or(err, checkNodes(v, func(t *store.Task) bool { return len(t.NetworksAttachments) > 0 }))
		}
		if err != nil {
			return nil, err
		}
	}
	return next, nil
}
