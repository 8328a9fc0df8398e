package revocation

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/label/ranges"
	"github.com/meshd/meshd/orchestrator/store"
)

// Narrows reports whether the next spec of a service may refuse what the old one admits. That of a service that does not exist is empty.
func Narrows(v *store.View, old, next *swarm.ServiceSpec) bool {
	if losesPort(ports(old), ports(next)) || len(lostRanges(v, old, next)) > 0 {
		return true
	}
	if maps.Equal(old.Labels, next.Labels) {
		return false
	}
	return old.Name != "" && old.Labels[label.Egress] != next.Labels[label.Egress] || routesNarrow(v, old, next) ||
		slices.ContainsFunc(ports(old), func(p swarm.PortConfig) bool {
			was, _ := publish.List(old.Labels, p.PublishedPort)
			is, _ := publish.List(next.Labels, p.PublishedPort)
			return losesAddress(was, is) || old.Labels[label.Ingress] != "local" && next.Labels[label.Ingress] == "local"
		})
}

func ports(s *swarm.ServiceSpec) []swarm.PortConfig {
	if s.EndpointSpec == nil {
		return nil
	}
	return s.EndpointSpec.Ports
}

// loses reports whether old has an element that none of next covers.
func loses[T any](old, next []T, covers func(was, is T) bool) bool {
	return slices.ContainsFunc(old, func(was T) bool { return !slices.ContainsFunc(next, func(is T) bool { return covers(was, is) }) })
}

func same(a, b string) bool { return strings.TrimSpace(a) == strings.TrimSpace(b) }

func within(was, is netip.Prefix) bool { return is.Bits() <= was.Bits() && is.Contains(was.Addr()) }

func losesPort(old, next []swarm.PortConfig) bool {
	const host = swarm.PortConfigPublishModeHost
	covers := func(was, is swarm.PortConfig) bool {
		return cmp.Or(was.Protocol, "tcp") == cmp.Or(is.Protocol, "tcp") && (was.PublishMode == host) == (is.PublishMode == host) &&
			was.PublishedPort == cmp.Or(is.PublishedPort, was.PublishedPort)
	}
	byTarget := map[uint32][]swarm.PortConfig{} // a range has thousands of ports
	for _, p := range next {
		byTarget[p.TargetPort] = append(byTarget[p.TargetPort], p)
	}
	return slices.ContainsFunc(old, func(was swarm.PortConfig) bool {
		return loses([]swarm.PortConfig{was}, byTarget[was.TargetPort], covers)
	})
}

func losesItem(old, next string) bool {
	return old != "" && loses(strings.Split(old, ","), strings.Split(next, ","), same)
}

// losesAddress compares two values of label.Publish. An empty one selects the default of each node, which may be all addresses or few.
func losesAddress(old, next string) bool {
	return next != old && (old == "" || losesItem(old, next) || strings.HasSuffix(next, publish.WithinDefault) && !strings.HasSuffix(old, publish.WithinDefault))
}

// lostRanges returns the IDs of the networks on which a service loses a range.
func lostRanges(v *store.View, old, next *swarm.ServiceSpec) (networks []string) {
	had, _ := ranges.Of(v, old) // an invalid label has no effect
	for _, r := range had {
		if loses([]netip.Prefix{r.Prefix}, ranges.On(v, next, r.Network.ID), within) {
			networks = append(networks, r.Network.ID)
		}
	}
	return networks
}

func routes(s *swarm.ServiceSpec) (out []route.Route) {
	if label.AsksHTTP(s.Labels) {
		out, _ = route.Parse(plan.HTTPLabels(s.Labels)) // invalid routes are not served
	}
	return out
}

func routesNarrow(v *store.View, old, next *swarm.ServiceSpec) bool {
	had, has := routes(old), routes(next)
	samePath := func(a, b route.Route) bool { return a.Path == b.Path && a.Match == b.Match }
	if loses(had, has, func(was, is route.Route) bool {
		return samePath(was, is) && !loses(was.Hosts, is.Hosts, same) && !stricter(was, is) && (was.AuthServer == "" || was.AuthServer == is.AuthServer)
	}) {
		return true
	}
	// A new route with a guard may take requests from another one, as /admin does from /.
	added := slices.DeleteFunc(has, func(is route.Route) bool {
		return !stricter(route.Route{}, is) || slices.ContainsFunc(had, func(was route.Route) bool { return samePath(was, is) && slices.Equal(was.Hosts, is.Hosts) })
	})
	if len(added) == 0 {
		return false
	}
	for _, s := range v.Services() {
		if s.Spec.Name != next.Name {
			had = append(had, routes(s.Active())...)
		}
	}
	return slices.ContainsFunc(had, func(was route.Route) bool {
		serves := func(host string) bool {
			return slices.ContainsFunc(was.Hosts, func(h string) bool { return h == host || h == route.Wildcard(host) || h == route.AnyHost })
		}
		return slices.ContainsFunc(added, func(is route.Route) bool {
			return strings.HasPrefix(is.Path, was.Path) && stricter(was, is) && slices.ContainsFunc(is.Hosts, serves)
		})
	})
}

// stricter reports whether a route may refuse a client that another one admits.
func stricter(was, is route.Route) bool {
	other := func(old, next string) bool { return next != "" && next != old }
	login := func(r route.Route) bool { return r.Auth != "" || len(r.Users) > 0 }
	return was.Forwards() && (!is.Forwards() || losesAddress(was.Publish, is.Publish) ||
		len(is.Allow) > 0 && (len(was.Allow) == 0 || loses(was.Allow, is.Allow, within)) ||
		login(is) && (!login(was) || losesItem(was.Auth, is.Auth) || loses(was.Users, is.Users, same)) ||
		other(was.ClientCA, is.ClientCA) || other(was.ForwardAuth, is.ForwardAuth) ||
		(was.Plain || was.OptionalTLS) && !is.Plain && !is.OptionalTLS)
}
