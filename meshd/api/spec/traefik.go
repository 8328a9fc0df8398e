package spec

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/meshd/routing/traefik"
	"github.com/meshd/meshd/orchestrator/store"
)

// translate returns the translations of all services as they are with s, or nil if s has nothing to translate.
func translate(v *store.View, s *swarm.ServiceSpec) map[string]traefik.Result {
	if !traefik.Concerns(s.Labels) {
		return nil
	}
	return traefik.ForService(v, s)
}

// resolveHTTP adds the routes for the Traefik labels of a spec, and checks all its routes. The leader updates the other services.
func resolveHTTP(v *store.View, s *swarm.ServiceSpec, selfID string) error {
	translated := translate(v, s)
	if r, ok := translated[s.Name]; ok {
		s.Labels = r.Labels
	}
	return checkHTTP(v, s, selfID, translated)
}

// TraefikProblems returns what is not translated, of all services. "docker stack deploy" does not print the warnings of a service
// that it creates.
func TraefikProblems(v *store.View) (out []route.Problem) {
	translated := traefik.ForService(v, nil)
	for _, s := range v.Services() {
		for _, text := range translated[s.Spec.Name].Problems {
			out = append(out, route.Problem{Service: s.ID, Name: s.Spec.Name, Text: text})
		}
	}
	return out
}
