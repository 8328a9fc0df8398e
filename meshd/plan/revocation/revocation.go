// Package revocation finds the changes that revoke access to ports, routes and addresses. The dispatchers then track whether the nodes have
// applied them.
//
// Each manager calls [Find] for every commit to the store, so it also detects revocations that come from a rollback or a removal.
package revocation

import (
	"bytes"
	"maps"
	"regexp"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/routing/traefik"
	"github.com/meshd/meshd/orchestrator/dispatcher"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Find implements dispatcher.Config.Revokes.
func Find(v *store.View, events []store.Event) (out []dispatcher.Revocation) {
	if events == nil {
		return missed(v)
	}
	for _, e := range events {
		var r dispatcher.Revocation
		switch o := e.Object().(type) {
		case *store.Service:
			r = ofService(v, o, active(e.Old), active(e.New))
		case *store.Secret:
			if old, _ := e.Old.(*store.Secret); old == nil || e.New == nil || !bytes.Equal(old.Spec.Data, o.Spec.Data) {
				r = ofSecret(v, o)
			}
		case *store.Device:
			if e.New == nil {
				r.Names = []string{"device/" + o.Name}
				for _, stack := range o.Stacks {
					r.Names = append(r.Names, "stack/"+stack)
				}
			}
		case *store.Cluster:
			if old, _ := e.Old.(*store.Cluster); old != nil && swarmNarrows(old.Spec.Labels, o.Spec.Labels) {
				r = dispatcher.Revocation{Names: []string{"swarm"}, Waits: func(v *store.View) (bool, []string) { return untranslated(v), nil }}
			}
		}
		if r.Names != nil {
			out = append(out, r)
		}
	}
	return out
}

// missed returns what the state shows of changes that this manager has not seen: ports that are still being closed, and a doubt about the rest.
func missed(v *store.View) (out []dispatcher.Revocation) {
	opens := func(s *store.Service) bool { return Narrows(v, s.Active(), &swarm.ServiceSpec{}) }
	if v.Gateway() != nil || slices.ContainsFunc(v.Services(), opens) {
		out = append(out, dispatcher.Revocation{})
	}
	for _, s := range v.Services() {
		waits := func(v *store.View) (bool, []string) { return leftOpen(v, v.Service(s.ID)) }
		if all, nodes := waits(v); all || len(nodes) > 0 {
			out = append(out, dispatcher.Revocation{Names: namesOf(s), Waits: waits})
		}
	}
	return out
}

// Held returns the Names of the services whose next version takes access away, but waits for a hook or a dependency.
func Held(v *store.View) (out [][]string) {
	for _, s := range v.Services() {
		if s.Hold != nil && Narrows(v, s.Active(), &s.Spec) {
			out = append(out, namesOf(s))
		}
	}
	return out
}

func active(o store.Object) *swarm.ServiceSpec {
	if s, ok := o.(*store.Service); ok {
		return s.Active()
	}
	return &swarm.ServiceSpec{}
}

func namesOf(s *store.Service) []string {
	return []string{"service/" + s.Spec.Name, "id/" + s.ID, "stack/" + s.Spec.Labels[store.StackLabel]}
}

func ofService(v *store.View, s *store.Service, old, next *swarm.ServiceSpec) (r dispatcher.Revocation) {
	shared := translates(v) && middlewareChanged(old.Labels, next.Labels)
	if !shared && !Narrows(v, old, next) {
		return r
	}
	id := s.ID
	r.Names, r.Networks = namesOf(s), lostRanges(v, old, next)
	r.Waits = func(v *store.View) (bool, []string) {
		all, nodes := leftOpen(v, v.Service(id))
		return all || shared && untranslated(v), nodes
	}
	return r
}

// leftOpen reports whether the allocator has yet to remove a port, and returns the nodes whose tasks still have one in host mode.
func leftOpen(v *store.View, s *store.Service) (all bool, nodes []string) {
	if s == nil {
		return false, nil
	}
	for t := range v.EachTaskOfService(s.ID) {
		if !tasklife.Ended(t) && losesPort(t.Status.PortStatus.Ports, ports(s.Active())) {
			nodes = append(nodes, t.NodeID)
		}
	}
	return losesPort(s.Endpoint.Spec.Ports, ports(s.Active())), nodes
}

// byGuard finds services by the secrets with the users and client authorities of their routes.
var byGuard = store.IndexServices("guard", func(s *store.Service) (secrets []string) {
	for _, r := range routes(s.Active()) {
		secrets = append(secrets, r.Auth, r.ClientCA)
	}
	return slices.DeleteFunc(secrets, func(name string) bool { return name == "" })
})

func ofSecret(v *store.View, secret *store.Secret) (r dispatcher.Revocation) {
	name := secret.Spec.Name
	for _, s := range byGuard.Find(v, name) {
		r.Names = append(r.Names, namesOf(s)...)
	}
	if r.Names != nil {
		r.Names = slices.Insert(r.Names, 0, "secret/"+name, "id/"+secret.ID)
	}
	return r
}

func swarmNarrows(old, next map[string]string) bool {
	was, is := label.Value(old, label.Traefik), label.Value(next, label.Traefik)
	return losesItem(old[label.HTTPProxies], next[label.HTTPProxies]) || was != is && was != "" && was != traefik.Off && is != traefik.All
}

func translates(v *store.View) bool {
	c := v.Cluster()
	return c != nil && c.Spec.Labels[label.Traefik] != "" && !label.IsOff(c.Spec.Labels[label.Traefik])
}

// guardLabel matches the middlewares of Traefik that decide about access. The routes of other services may use them.
var guardLabel = regexp.MustCompile(`(?i)^traefik\.http\.middlewares\.[^.]+\.(\w+auth|ip\w+list|chain)\.`)

func middlewareChanged(old, next map[string]string) bool {
	for l, value := range old {
		if next[l] != value && guardLabel.MatchString(l) {
			return true
		}
	}
	return false
}

// untranslated reports whether the leader has yet to translate labels of Traefik again.
func untranslated(v *store.View) bool {
	for name, r := range traefik.ForService(v, nil) {
		if s := v.ServiceByName(name); s != nil && !maps.Equal(r.Labels, s.Active().Labels) {
			return true
		}
	}
	return false
}
