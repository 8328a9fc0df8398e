package dashboard

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path"
	"regexp"
	"strings"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/features/dashboard/dashboardapi"
)

// pagePath is the path of the page in the API.
const pagePath = dashboardapi.Path + "/"

// requestHeaders are the browser headers that are forwarded to the API. All others, such as Cookie and Origin, are dropped.
var requestHeaders = []string{"Accept", "Accept-Encoding", "Content-Type", "If-Modified-Since", "If-None-Match", "Last-Event-Id", "User-Agent", "X-Registry-Auth"}

// Paths of responses that stay open, and of requests that can be dry runs.
var (
	streams  = regexp.MustCompile(`/(events|logs|dashboard/(live|activity))$`)
	previews = regexp.MustCompile(`^(/v[\d.]+)?/mesh/(stacks/[^/]+/rollback|volumes/[^/]+/restore)$`)
)

// servePage serves the page's static files, which need no login. It requires a file extension, which excludes the data endpoints
// under pagePath.
func (s *Server) servePage(w http.ResponseWriter, r *http.Request) error {
	if r.URL.Path != "/" && path.Ext(r.URL.Path) == "" {
		return fault.New(http.StatusNotFound, "page not found")
	}
	end, err := s.pages.take(r.Context(), sourceOf(s.address(r)))
	if err != nil {
		return err
	}
	defer end()
	s.forward(w, r, User{own: true}, &url.URL{Path: pagePath + r.URL.Path[1:]}, func(res *http.Response) {
		if res.Header.Get("Content-Security-Policy") != "" {
			w.Header().Del("Content-Security-Policy")
		}
		if res.Header.Get("Cache-Control") != "" {
			w.Header().Del("Cache-Control")
		}
	})
	return nil
}

// serveAPI forwards a request of a logged-in user to a path of the API.
func (s *Server) serveAPI(w http.ResponseWriter, r *http.Request, u User, target string) error {
	to := &url.URL{Path: target, RawQuery: r.URL.RawQuery}
	if _, rest, _ := wire.SplitVersion(target); strings.HasPrefix(rest, "/mesh/") && path.Base(rest) == "export" {
		return fault.New(http.StatusForbidden, "the dashboard does not export volumes: use meshctl volume export")
	}
	if u.Role != access.Admin && (r.Method != http.MethodGet || !streams.MatchString(target)) {
		end, err := s.reads.take(r.Context(), u.Name)
		if err != nil {
			return err
		}
		defer end()
	}
	event := "change"
	if r.Method != http.MethodGet {
		body, err := wire.ReadBody(w, r)
		if err != nil {
			return err
		}
		r = wire.WithBody(r, body)
		if isDryRun(target, body) {
			event = "dry run"
		}
	}
	s.forward(w, r, u, to, func(res *http.Response) {
		if r.Method != http.MethodGet {
			s.Log.Info(event, "user", u.Name, "method", r.Method, "path", target, "status", res.StatusCode)
		}
	})
	return nil
}

// isDryRun reports whether a request only asks what a rollback or a restore would do.
func isDryRun(target string, body []byte) bool {
	var request struct{ DryRun bool }
	return previews.MatchString(target) && json.Unmarshal(body, &request) == nil && request.DryRun
}

// forward proxies a request to the API and streams the response. It first passes the response to answered, which may change the
// headers already set on w.
func (s *Server) forward(w http.ResponseWriter, r *http.Request, u User, to *url.URL, answered func(*http.Response)) {
	to.Scheme, to.Host = "http", "meshd"
	isPage := r.URL.Path == "/"
	proxy := httputil.ReverseProxy{
		Transport:     asUser{s.api, u},
		FlushInterval: -1,
		Rewrite: func(p *httputil.ProxyRequest) {
			p.Out.URL, p.Out.Host, p.Out.Header = to, to.Host, http.Header{}
			for _, name := range requestHeaders {
				if values := p.In.Header.Values(name); len(values) > 0 {
					p.Out.Header[name] = values
				}
			}
		},
		ModifyResponse: func(res *http.Response) error {
			if isPage && res.StatusCode >= http.StatusInternalServerError {
				return errors.New(res.Status)
			}
			answered(res)
			res.Header.Del("Set-Cookie")
			for name := range w.Header() { // this server's headers take precedence
				res.Header.Del(name)
			}
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			if r.Context().Err() == nil {
				s.awayLog.Do(func() { s.Log.Warn("cannot reach the cluster", "error", err) })
			}
			if isPage {
				serveAway(w)
				return
			}
			wire.ReplyError(w, fault.New(http.StatusBadGateway, awayText))
		},
	}
	proxy.ServeHTTP(w, r)
}
