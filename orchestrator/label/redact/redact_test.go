package redact

import (
	"strings"
	"testing"
)

func TestLabels(t *testing.T) {
	const m = "traefik.http.middlewares.m."
	for key, want := range map[string]bool{
		"mesh.http.users": true, "mesh.http.api.users": true, "mesh.http.request-header.X": true, "mesh.http.traefik-1.request-header.x": true,
		m + "basicAuth.users": true, m + "digestauth.users[0]": true, m + "headers.customRequestHeaders.X": true, m + "plugin.bouncer.key": true,
		"traefik.frontend.auth.basic": true, "traefik.web.frontend.headers.customRequestHeaders": true, m + "forwardauth.tls.key": true,
		"mesh.http.users.host": false, "mesh.http.remove-request-headers": false, "traefik.http.routers.users.rule": false, "users": false,
	} {
		if got := Label(key, "x"); (got == Hidden) != want {
			t.Errorf("%s: got %s, want it hidden: %v", key, got, want)
		}
	}
}

func TestText(t *testing.T) {
	for _, text := range []string{
		"data: user=a,pass=%,vers=3: no such device", "data: name=a,secret=%: denied", "password2=%", `Post "https://%@logs.test/push": EOF`,
		"node.labels.secret==yes", "bypass=on", "https://r.test:5000/app@sha256:1", "secret db does not exist",
	} {
		for _, password := range []string{"sesame", "a:b/c+d==", "a:b,,c@d"} {
			if got, want := Text(strings.ReplaceAll(text, "%", password)), strings.ReplaceAll(text, "%", Hidden); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	}
}
