// Package netpolicy computes the network policy of services and containers from their labels and from the defaults in
// the store. Its functions are pure. A [Subject] represents a service or a container, and [Subject.Policy] returns its
// effective policy.
//
// The API rejects invalid labels, but a manager of another version may have stored some. A label that cannot be parsed
// allows no connection.
package netpolicy

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/policy"
)

// Subject is a service, its hook or a container started by hand, with all of its properties that policy depends on.
type Subject struct {
	// Kind is policy.Service or policy.Container.
	Kind        policy.Kind
	Name, Stack string
	Labels      map[string]string
	Networks    []swarm.NetworkAttachmentConfig
	// Ports are published. Routed says that the HTTP proxy calls the subject.
	Ports  []swarm.PortConfig
	Routed bool
}

// Spec returns the subject for one version of a service.
func Spec(spec *swarm.ServiceSpec) Subject {
	s := Subject{
		Kind: policy.Service, Name: spec.Name, Stack: spec.Labels[store.StackLabel], Labels: spec.Labels,
		Networks: spec.TaskTemplate.Networks, Routed: label.AsksHTTP(spec.Labels),
	}
	if spec.EndpointSpec != nil {
		s.Ports = spec.EndpointSpec.Ports
	}
	return s
}

// Service returns the subject for the replicas of a service. While a version is held, they keep the rules of the one that serves.
func Service(service *store.Service) Subject {
	s := Spec(service.Active())
	s.Ports = append(slices.Clip(s.Ports), formerPorts(service)...)
	return s
}

// formerPorts returns the ports in mode host that only the old tasks of an unfinished update publish. It returns none if the update
// changes who may connect: a limit for the new port would not cover them.
func formerPorts(service *store.Service) (out []swarm.PortConfig) {
	previous, u := service.PreviousSpec, service.UpdateStatus
	if previous == nil || u != nil && u.CompletedAt != nil || previous.Labels[label.AllowFrom] != service.Spec.Labels[label.AllowFrom] {
		return nil
	}
	before, now := Spec(previous).Ports, Spec(service.Active()).Ports
	if slices.Equal(before, now) {
		return nil
	}
	for _, p := range before {
		if p.PublishMode == swarm.PortConfigPublishModeHost && !slices.Contains(now, p) {
			out = append(out, p)
		}
	}
	return out
}

// Hook returns the subject for the pre-start hooks of a service. They have the rules of their own version, and no visitors.
func Hook(service *store.Service) Subject {
	s := Spec(&service.Spec)
	s.Ports, s.Routed = nil, false
	return s
}

// Container returns the subject for an attachment. It is in no stack, because its node could claim any.
func Container(t *store.Task) Subject {
	return Subject{Kind: policy.Container, Name: t.Name, Labels: t.Labels, Networks: t.Spec.Networks, Ports: t.Status.PortStatus.Ports}
}

// ContainerLabels returns the labels of policy among those that the engine shows for a container. It adds those of the image, which must not
// grant itself anything. So a label that may be the image's gets its strictest value.
func ContainerLabels(container, image map[string]string) map[string]string {
	labels := label.OfPolicy(container)
	for l, value := range labels {
		switch {
		case image[l] != value:
		case l != label.Policy:
			labels[l] = policy.None
		case value != Deny.String():
			delete(labels, l)
		}
	}
	return labels
}

// Task returns the subject that a task belongs to, or false if its service was removed.
func Task(v *store.View, t *store.Task) (Subject, bool) {
	switch service := v.Service(t.ServiceID); {
	case t.Attached():
		return Container(t), true
	case service == nil:
		return Subject{}, false
	case t.Hook():
		return Hook(service), true
	default:
		return Service(service), true
	}
}

// Closed reports whether the subject has a policy. It parses no rules.
func (s Subject) Closed(v *store.View) bool {
	mode, _ := s.Mode(v)
	return mode != Allow || s.hasRules()
}

func (s Subject) hasRules() bool { return s.has(label.AllowFrom) || s.has(label.AllowTo) }

func (s Subject) has(l string) bool {
	_, found := s.Labels[l]
	return found
}

// Policy returns the effective policy. Beside the subject, it depends on the cluster's labels, on the labels of the subject's
// networks, and on which services exist.
func (s Subject) Policy(v *store.View) policy.Policy {
	if !s.Closed(v) {
		return policy.Policy{}
	}
	mode, _ := s.Mode(v)
	from, err := policy.ParseFrom(s.Labels[label.AllowFrom])
	to, _ := policy.ParseTo(s.Labels[label.AllowTo])
	p := policy.Policy{
		From:  policy.Side{Closed: mode != Allow || s.has(label.AllowFrom), Rules: s.resolve(v, from)},
		To:    policy.Side{Closed: mode != Allow || s.has(label.AllowTo), Rules: s.resolve(v, to)},
		Audit: mode == Audit,
	}
	// An invalid entry may have been meant to restrict the visitors.
	if s.has(label.AllowFrom) && (err != nil || len(from) == 0) {
		p.From.Rules = slices.DeleteFunc(p.From.Rules, isProxy)
	} else if p.From.Closed {
		p.From.Rules = s.admitVisitors(p.From.Rules)
	}
	return p
}

// resolve gives the services in rules their full names, in place. A service of the own stack comes first.
func (s Subject) resolve(v *store.View, rules []policy.Rule) []policy.Rule {
	for i, r := range rules {
		if r.Peer.Kind != policy.Service {
			continue
		}
		own := v.ServiceByName(s.Stack + "_" + r.Peer.Name)
		// The service b_c of stack a has the same name as c of stack a_b.
		if own != nil && own.Spec.Labels[store.StackLabel] != s.Stack {
			own = nil
		}
		if peer := cmp.Or(own, v.ServiceByName(r.Peer.Name)); peer != nil {
			rules[i].Peer.Name = peer.Spec.Name
		}
	}
	return rules
}

// admitVisitors appends the implied rules for the published ports and the routes about which the rules say nothing.
func (s Subject) admitVisitors(rules []policy.Rule) []policy.Rule {
	for _, p := range s.Ports {
		protocol, port := publish.Protocol(p), uint16(cmp.Or(p.TargetPort, p.PublishedPort))
		if (policy.Side{Rules: rules}).NamesVisitors(protocol, port) {
			continue
		}
		if n := len(rules) - 1; n >= 0 && rules[n].Implied && rules[n].Ports.Protocol == protocol && rules[n].Ports.Last+1 == port {
			rules[n].Ports.Last = port // a published range has an entry for each port
			continue
		}
		rules = append(rules, implied(policy.Outside, policy.Ports{Protocol: protocol, First: port, Last: port}))
	}
	if s.Routed && !slices.ContainsFunc(rules, isProxy) {
		rules = append(rules, implied(policy.Proxy, policy.RoutePorts()))
	}
	return rules
}

func isProxy(r policy.Rule) bool { return r.Peer.Kind == policy.Proxy }

func implied(kind policy.Kind, ports policy.Ports) policy.Rule {
	return policy.Rule{Peer: policy.Peer{Kind: kind}, Ports: ports, Implied: true}
}

// RestrictsMetadata reports whether tasks need a rule to reach the metadata services of clouds.
func RestrictsMetadata(v *store.View) bool {
	c := v.Cluster()
	return c != nil && c.ClosedByDefault && c.Metadata() == label.MetadataRestricted
}

// Restricted returns the restricted ranges of the swarm. If the label is invalid, all addresses are restricted.
func Restricted(v *store.View) []netip.Prefix {
	if v.Cluster() == nil {
		return nil
	}
	ranges, err := policy.ParseRanges(v.Cluster().Spec.Labels[label.Restricted])
	if err != nil {
		ranges = append(ranges, netip.PrefixFrom(netip.IPv4Unspecified(), 0), netip.PrefixFrom(netip.IPv6Unspecified(), 0))
	}
	return ranges
}
