package egress

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Admit returns an error if the label of a spec is invalid or cannot be obeyed. old is nil for a new service.
func Admit(v *store.View, spec *swarm.ServiceSpec, old *store.Service) error {
	text, found := spec.Labels[label.Egress]
	if !found {
		return nil
	}
	if name := netpolicy.UnseenNetwork(v, spec.TaskTemplate.Networks); name != "" {
		return invalid("packets on network %s do not pass meshd: use only overlay networks", name)
	}
	if old != nil && text != "" && old.Spec.Labels[label.Egress] == text {
		return nil // a node that was removed must not prevent other changes
	}
	origin, err := Parse(text)
	if err != nil {
		return invalid("%v", err)
	}
	return cmp.Or(origin.check(v), checkTasks(v, old))
}

func invalid(format string, args ...any) error {
	return errdefs.ErrInvalidArgument.WithMessage("label " + label.Egress + ": " + fmt.Sprintf(format, args...))
}

func (o Origin) check(v *store.View) error {
	for _, addr := range o.Addrs {
		if a := v.Address(addr); a == nil || a.Pending {
			return invalid("%s is not a floating address: create it with meshctl address create, or name a node", addr)
		}
		fits := func(c swarm.IPAMConfig) bool { return c.Subnet.Addr().Is4() == addr.Is4() }
		if n := v.Ingress(); n != nil && n.IPAMOptions != nil && !slices.ContainsFunc(n.IPAMOptions.Configs, fits) {
			return invalid("the ingress network has no subnet with the IP version of %s", addr)
		}
	}
	if o.Node == "" {
		return nil
	}
	named := func(n *store.Node) bool { return n.Hostname() == o.Node && !n.HostnameTaken() }
	if v.Node(o.Node) == nil && !slices.ContainsFunc(v.Nodes(), named) {
		return invalid("no node has the hostname or the ID %.100q", o.Node)
	}
	return nil
}

// checkTasks returns an error if a task of the service, which may be nil, would go on without the address.
func checkTasks(v *store.View, s *store.Service) error {
	if s == nil {
		return nil
	}
	for t := range v.EachTaskOfService(s.ID) {
		if !tasklife.Wanted(t) || tasklife.Ended(t) {
			continue
		}
		if spec := v.Spec(s.ID, t.SpecVersion); spec != nil {
			if name := netpolicy.UnseenNetwork(v, spec.Template.Networks); name != "" {
				return invalid("task %s is still on network %s: remove the network first, and add the label once the tasks are replaced", t.ID, name)
			}
		}
	}
	return nil
}
