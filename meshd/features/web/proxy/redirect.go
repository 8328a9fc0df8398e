package proxy

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/meshd/meshd/meshd/routing/route"
)

// moved applies the redirects that the route's labels define. It reports whether it has responded.
func (x *exchange) moved() bool {
	if x.target.Redirect == nil && len(x.target.RedirectRules) == 0 {
		return false
	}
	to, status := x.destination()
	if status == 0 {
		return false
	}
	if strings.HasPrefix(to, "/") {
		to = "/" + strings.TrimLeft(to, `/\`) // a link to /old//other.example must not lead to another host
	}
	if m := x.request.Method; m != http.MethodGet && m != http.MethodHead { // clients would change the method to GET
		switch status {
		case http.StatusMovedPermanently:
			status = http.StatusPermanentRedirect
		case http.StatusFound:
			status = http.StatusTemporaryRedirect
		}
	}
	x.editResponse(x.Header())
	x.Header().Set("Location", to)
	x.WriteHeader(status)
	return true
}

// destination returns where the request is redirected. The status is zero if it is not.
func (x *exchange) destination() (to string, status int) {
	t, r, scheme := x.target, x.request, "http://"
	if x.secure {
		scheme = "https://"
	}
	from := scheme + r.Host + r.URL.RequestURI()
	for _, rule := range t.RedirectRules {
		if to = rule.From.ReplaceAllString(from, rule.To); to != from {
			return to, rule.Status
		}
	}
	if t.Redirect == nil {
		return "", 0
	}
	u, _ := url.Parse(t.Redirect.To) // route.Parse has checked it
	if route.Clean(r.URL.Path) != t.Path && r.URL.Path != "/" {
		rest := *r.URL
		stripPrefix(&rest, t.Path)
		u.Path, u.RawPath = strings.TrimSuffix(u.Path, "/")+rest.Path, strings.TrimSuffix(u.EscapedPath(), "/")+rest.EscapedPath()
	}
	u.RawQuery = strings.Trim(u.RawQuery+"&"+r.URL.RawQuery, "&")
	return u.String(), t.Redirect.Status
}
