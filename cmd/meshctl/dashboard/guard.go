package dashboard

import (
	"net"
	"net/http"
	"net/netip"
	"runtime"
	"strings"

	"github.com/meshd/meshd/meshd/api/fault"
)

// requestHeader is required on all requests other than GET, as protection against CSRF. A cross-origin request with a custom header
// needs a CORS preflight, which this server never grants.
const requestHeader = "X-Meshd-Dashboard"

// policy is the Content-Security-Policy of all responses except the page's files, which have their own.
const policy = "default-src 'none'; frame-ancestors 'none'; sandbox"

// secure sets the security headers of every response.
func secure(h http.Header) {
	h.Set("Content-Security-Policy", policy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("X-Frame-Options", "DENY")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
}

// check returns an error for a request that does not come from the dashboard's own page. It is stricter than the API's check
// (meshd/api/browser.go), because browsers attach the session cookie to requests from any page on the same host, including pages on
// a container's published port.
func (s *Server) check(r *http.Request) error {
	if s.Users == nil && runtime.GOOS == "linux" {
		if err := checkOwner(r); err != nil {
			return err
		}
	}
	if err := s.checkHost(r); err != nil {
		return err
	}
	if err := s.checkOrigin(r); err != nil {
		return err
	}
	if r.Method != http.MethodGet && r.Header.Get(requestHeader) != "1" {
		return fault.New(http.StatusForbidden, "the request lacks the header %s: 1", requestHeader)
	}
	return nil
}

// checkHost rejects unknown Host headers to prevent DNS rebinding. With TLS, certificate validation already prevents it.
func (s *Server) checkHost(r *http.Request) error {
	if r.TLS != nil || s.External != nil && strings.EqualFold(r.Host, s.External.Host) || isLoopback(r.Host) {
		return nil
	}
	return fault.New(http.StatusForbidden, "the dashboard is not served under the name %q: use localhost, or start it with --external-url if there is a proxy in front", r.Host)
}

// isLoopback reports whether a Host header, or an address to listen on, is a loopback address or localhost.
func isLoopback(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	host = strings.ToLower(strings.Trim(host, "[]"))
	addr, err := netip.ParseAddr(host)
	return err == nil && addr.IsLoopback() || host == "localhost" || strings.HasSuffix(host, ".localhost")
}

// checkOrigin rejects cross-origin requests. Other sites may still link to the page itself.
func (s *Server) checkOrigin(r *http.Request) error {
	origin, site := r.Header.Get("Origin"), r.Header.Get("Sec-Fetch-Site")
	followedLink := r.Method == http.MethodGet && r.URL.Path == "/" && r.Header.Get("Sec-Fetch-Mode") == "navigate"
	foreign := (site == "cross-site" || site == "same-site") && !followedLink
	if foreign || origin != "" && !s.isOwnOrigin(r, origin) {
		return fault.New(http.StatusForbidden, "the dashboard rejects requests of other web pages (origin %q); if there is a proxy in front, start it with --external-url", origin)
	}
	return nil
}

// isOwnOrigin reports whether origin matches the request's Host header or the proxy's external URL.
func (s *Server) isOwnOrigin(r *http.Request, origin string) bool {
	scheme := "http://"
	if r.TLS != nil {
		scheme = "https://"
	}
	return origin == scheme+r.Host || s.External != nil && origin == s.External.Scheme+"://"+s.External.Host
}
