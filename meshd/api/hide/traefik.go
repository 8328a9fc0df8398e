package hide

import (
	"maps"
	"net/http"
	"regexp"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access"
)

// nobody is an entry of htpasswd that no password matches. It is also the realm, where it tells visitors the reason.
const nobody = "meshd hides this middleware from viewers - give Traefik the container label mesh.api=viewer:{SHA}!"

var middleware = regexp.MustCompile(`(?i)^traefik\.http\.middlewares\.[^.]+\.`)

// CloseMiddlewares replaces each middleware that has a hidden setting by one that admits nobody, if the client is Traefik. Otherwise Traefik
// would use redact.Hidden as a key, or drop the router and leave its requests to a wider one. An error would keep its old routes open.
func CloseMiddlewares(r *http.Request, services []swarm.Service) {
	u := access.UserOf(r.Context())
	if u.Role != access.Viewer || !strings.HasPrefix(r.UserAgent(), "Traefik") {
		return
	}
	for i, s := range services {
		labels := maps.Clone(s.Spec.Labels)
		for key, value := range s.Spec.Labels {
			if prefix := middleware.FindString(key); prefix != "" && label(u, key, value) != value {
				maps.DeleteFunc(labels, func(k, _ string) bool { return strings.EqualFold(k[:min(len(k), len(prefix))], prefix) })
				labels[prefix+"basicauth.users"], labels[prefix+"basicauth.realm"] = nobody, nobody
			}
		}
		services[i].Spec.Labels = labels
	}
}
