package scope

import (
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// references has the other services that a spec names, and the ways in which others can name it as their login server.
type references struct {
	after, forwardAuth []string
	routed, authServer bool
}

func referencesOf(s *swarm.ServiceSpec) (out references) {
	if s == nil {
		return out
	}
	if value := s.Labels[label.After]; value != "" {
		out.after = []string{value}
	}
	if out.routed = label.AsksHTTP(s.Labels); !out.routed {
		return out
	}
	routes, _ := route.Parse(s.Labels) // the proxy omits the same invalid routes
	for _, r := range routes {
		if out.authServer = out.authServer || r.AuthServer != ""; r.ForwardAuth != "" {
			out.forwardAuth = append(out.forwardAuth, r.ForwardAuth)
		}
	}
	return out
}

// confine records in next the references that a restricted user has added. old is nil for a new service.
func confine(old, next *store.Service) {
	var before references
	if old != nil {
		if maps.Equal(old.Spec.Labels, next.Spec.Labels) {
			return
		}
		before = referencesOf(&old.Spec)
	}
	now, previous, was := referencesOf(&next.Spec), referencesOf(next.PreviousSpec), next.Confined
	next.Confined = store.Confined{
		After:       stillConfined(was.After, before.after, now.after, previous.after),
		ForwardAuth: stillConfined(was.ForwardAuth, before.forwardAuth, now.forwardAuth, previous.forwardAuth),
		ShortName:   was.ShortName || now.routed && !before.routed || now.authServer && !before.authServer,
	}
}

// stillConfined returns the values that are new, and those that were confined and are in use or can return in a rollback.
func stillConfined(was, before, now, previous []string) (out []string) {
	for _, value := range slices.Concat(now, previous) {
		added := slices.Contains(now, value) && !slices.Contains(before, value)
		if (added || slices.Contains(was, value)) && !slices.Contains(out, value) {
			out = append(out, value)
		}
	}
	return out
}
