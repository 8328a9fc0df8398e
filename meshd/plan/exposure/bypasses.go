package exposure

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/policy"
)

// Bypass is a path to a port of the containers that is open, although another path is restricted and no label says that this is meant.
type Bypass struct {
	Says, Advice string
	// at identifies it across the versions of a service.
	at any
}

// CheckBypasses returns an error if a spec has a Bypass that the stored versions of its service lack. old is nil for a new service.
func CheckBypasses(v *store.View, spec *swarm.ServiceSpec, old *store.Service) error {
	found := Bypasses(v, spec)
	if len(found) > 0 && old != nil {
		had := slices.Concat(Bypasses(v, &old.Spec), Bypasses(v, cmp.Or(old.PreviousSpec, &old.Spec)))
		found = slices.DeleteFunc(found, func(b Bypass) bool { return slices.ContainsFunc(had, func(o Bypass) bool { return o.at == b.at }) })
	}
	if len(found) == 0 {
		return nil
	}
	return errdefs.ErrInvalidArgument.WithMessage(found[0].Says + "; " + found[0].Advice)
}

// maxBypasses limits the work for a range of published ports.
const maxBypasses = 20

// Bypasses returns the first ones of a spec.
func Bypasses(v *store.View, spec *swarm.ServiceSpec) (out []Bypass) {
	s := service{Subject: netpolicy.Spec(spec), labels: spec.Labels}
	if s.Routed {
		s.routes, _ = route.Parse(plan.HTTPLabels(spec.Labels)) // invalid ones are not served
	}
	if p := s.Policy(v); !p.Audit {
		s.from = p.From
	}
	for _, p := range s.Ports {
		if len(out) == maxBypasses {
			return out
		}
		if b := s.throughPort(p); b.at != nil {
			out = append(out, b)
		}
	}
	for _, r := range s.routes {
		if b := s.throughRoute(r); b.at != nil && len(out) < maxBypasses {
			out = append(out, b)
		}
	}
	return out
}

// service has the paths to a service, and its rules unless it only audits.
type service struct {
	netpolicy.Subject
	labels map[string]string
	routes []route.Route
	from   policy.Side
}

// throughPort returns the bypass through a published port, or zero.
func (s service) throughPort(p swarm.PortConfig) Bypass {
	kind, target := publish.Protocol(p), uint16(cmp.Or(p.TargetPort, p.PublishedPort))
	written := policy.Side{Rules: slices.DeleteFunc(slices.Clone(s.from.Rules), func(r policy.Rule) bool { return r.Implied })}
	if written.NamesVisitors(kind, target) || s.from.Closed && !s.from.NamesVisitors(kind, target) {
		return Bypass{}
	}
	port, visitors := policy.Port(kind, target), policy.Rule{Peer: policy.Peer{Kind: policy.Outside}, Ports: policy.Port(kind, target)}
	for _, r := range written.Rules {
		if r.Peer.Kind == policy.Range && !s.limitsSome(r) {
			return Bypass{
				fmt.Sprintf("the rule %s limits no published port, so port %s of the containers is open to all visitors", r, port),
				fmt.Sprintf("use the port of the container in %s, or add %s", label.AllowFrom, visitors), [2]any{"idle rule", port},
			}
		}
	}
	if _, chosen := publish.List(s.labels, p.PublishedPort); chosen {
		return Bypass{}
	}
	for _, r := range written.Rules {
		if r.Peer.Kind != policy.Proxy && (r.Ports.Contains(kind, target) || r.Ports.Contains(kind, uint16(p.PublishedPort))) {
			return Bypass{
				fmt.Sprintf("the rule %s limits who may connect, but port %s of the containers is also published for everybody", r, port),
				fmt.Sprintf("stop publishing it, or add %s to %s", visitors, label.AllowFrom), [2]any{"rule", port},
			}
		}
	}
	if kind == policy.TCP && slices.ContainsFunc(s.routes, func(r route.Route) bool { return r.Guarded() && s.portOf(r) == target }) {
		return Bypass{
			fmt.Sprintf("a route limits who may use port %s of the containers, but that is also published for everybody", port),
			fmt.Sprintf("stop publishing it, or name its addresses with the label %s, such as lo or 0.0.0.0/0", publishLabel(p)),
			[2]any{"route", port},
		}
	}
	return Bypass{}
}

func publishLabel(p swarm.PortConfig) string {
	if p.PublishedPort == 0 {
		return label.Publish
	}
	return fmt.Sprint(label.Publish, ".", p.PublishedPort)
}

// limitsSome reports whether a rule covers the target of a published port.
func (s service) limitsSome(r policy.Rule) bool {
	return slices.ContainsFunc(s.Ports, func(p swarm.PortConfig) bool {
		return r.Ports.Contains(publish.Protocol(p), uint16(cmp.Or(p.TargetPort, p.PublishedPort)))
	})
}

// throughRoute returns the bypass of a range through a route, or zero. The task sees the proxy's address, not that of the client.
func (s service) throughRoute(r route.Route) Bypass {
	implied := slices.ContainsFunc(s.from.Rules, func(r policy.Rule) bool { return r.Implied && r.Peer.Kind == policy.Proxy })
	port := s.portOf(r)
	covers := func(kinds ...policy.Kind) func(policy.Rule) bool {
		return func(r policy.Rule) bool {
			return !r.Implied && slices.Contains(kinds, r.Peer.Kind) && (port == 0 || r.Ports.Contains(policy.TCP, port))
		}
	}
	i := slices.IndexFunc(s.from.Rules, covers(policy.Range))
	if i < 0 || !implied || r.Guarded() || !r.Forwards() || slices.ContainsFunc(s.from.Rules, covers(policy.Outside, policy.Any)) {
		return Bypass{}
	}
	return Bypass{
		fmt.Sprintf("the rule %s limits the visitors, but everybody reaches that port as %s%s", s.from.Rules[i], r.Hosts[0], r.Path),
		fmt.Sprintf("limit the route with %s, or add %s to %s", label.HTTPAllow, policy.Proxy, label.AllowFrom), [2]any{r.Hosts[0], r.Path},
	}
}

// portOf returns the port of the containers to which a route leads, or zero if only their image knows it.
func (s service) portOf(r route.Route) uint16 {
	onHost := func(p swarm.PortConfig) bool { return p.PublishMode == swarm.PortConfigPublishModeHost }
	return cmp.Or(r.Port, plan.DefaultPort(slices.DeleteFunc(slices.Clone(s.Ports), onHost), nil), plan.DefaultPort(s.Ports, nil))
}
