package proxy

import (
	"fmt"
	"strings"

	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/route"
)

// steps describes what a route does with a request, in order. It leaves out password hashes and the values of headers, which may be
// tokens.
func (t *target) steps(at *place) (out []routing.Step) {
	add := func(applies bool, name, format string, args ...any) {
		if applies {
			out = append(out, routing.Step{Name: name, Text: fmt.Sprintf(format, args...)})
		}
	}
	add(t.Match == route.Exact, "exact", "only this path")
	add(t.Match == route.Prefix, "prefix", "all paths that begin with %s", t.Path)
	add(t.Publish != "", "publish", "only on %s, here %v", t.Publish, t.addresses)
	add(t.Block, "block", "clients get error 403")
	add(t.OptionalTLS, "http", "served without a redirect to HTTPS")
	add(len(t.Allow) > 0, "allow", "%v", t.Allow)
	add(len(t.Allow) == 0 && at.private, "allow", "private addresses, because the name is private")
	add(t.limiter != nil, "rate", "%d requests in %v", t.Rate.Requests, t.Rate.Per)
	add(t.ClientCA != "", "client-ca", "secret %s", t.ClientCA)
	add(t.Auth != "", "auth", "users of secret %s", t.Auth)
	add(len(t.Users) > 0, "auth", "users of the label")
	if a := t.auth; a != nil && a.target != nil {
		add(true, "forward-auth", "%s of service %s, tasks: %d", a.url.Path, a.target.service.Name, len(a.target.backends))
	} else {
		add(a != nil, "forward-auth", "%s", t.ForwardAuth)
	}
	for _, r := range t.RedirectRules {
		add(true, "redirect", "%s to %s with status %d", r.From, r.To, r.Status)
	}
	if r := t.Redirect; r != nil {
		add(true, "redirect", "to %s with status %d", r.To, r.Status)
	}
	add(t.Strip, "strip", "%s", t.Path)
	for _, r := range t.Rewrites {
		add(true, "rewrite", "%s to %s", r.From, r.To)
	}
	add(t.AddPrefix != "", "add-prefix", "%s", t.AddPrefix)
	add(len(t.RemoveRequestHeaders) > 0, "headers", "requests lose %s", strings.Join(t.RemoveRequestHeaders, ", "))
	for _, h := range t.RequestHeaders {
		add(true, "headers", "requests get %s", h.Name)
	}
	add(len(t.RemoveHeaders) > 0, "headers", "responses lose %s", strings.Join(t.RemoveHeaders, ", "))
	for _, h := range t.Headers {
		add(true, "headers", "responses get %s", h.Name)
	}
	add(t.Protocol != route.HTTP, "protocol", "%s", t.Protocol)
	return out
}
