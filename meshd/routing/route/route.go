// Package route parses the HTTP routing labels of services, and matches URLs to routes.
//
// [Parse] returns the routes of one service. [NewTable] combines the routes of all services, and [Table.Match] looks up a host name and a
// path.
//
// The package neither selects tasks nor opens connections, so the API, package plan, meshctl and the proxy can all use it.
package route

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/orchestrator/label"
)

// The protocols that tasks may speak.
const (
	HTTP  = "http"
	HTTPS = "https"
	H2C   = "h2c" // HTTP/2 without TLS
	// Proxy is HTTP preceded by a PROXY protocol header, which carries the client's address.
	Proxy = "proxy"
)

// The ways in which a route's path is compared with that of a request.
const (
	Segments = ""       // /api matches /api and /api/x
	Prefix   = "prefix" // /api also matches /apis
	Exact    = "exact"
)

// AnyHost is the host name of a default route. It matches the host names that no other route has.
const AnyHost = "*"

// Route is a set of host names and a path prefix that are forwarded to a service, with their settings.
type Route struct {
	// Name distinguishes the routes of a service. It is empty for the route of the unnamed labels.
	Name  string
	Hosts []string // lower case, sorted; *.example.com matches exactly one more label
	// Redirects are host names that redirect to their counterpart in Hosts, with or without www.
	Redirects []string
	Path      string // empty matches all paths; has no trailing slash if Match is Segments
	Match     string // Segments, Prefix or Exact
	Strip     bool   // whether Path is removed before forwarding
	Port      uint16 // zero means the service's default port
	Protocol  string // HTTP, HTTPS, H2C or Proxy
	Plain     bool   // HTTP only, and no certificate
	// Certificate, DNS and Auth are names of secrets, or empty.
	Certificate, DNS, Auth string
	Allow                  []netip.Prefix // empty means all clients
	MaxBody                int64          // bytes, or zero for no limit
	Timeout                time.Duration  // response header timeout, or zero for no limit
	Rate                   Rate
	Headers                []Header // set on responses, sorted by name
	Compress, Sticky       bool
	Weighted               bool // whether the route shares its hosts and path with those of other services
	Weight                 int  // its share
	Health                 string

	OptionalTLS bool // whether HTTP is served too, and not redirected
	TaskTLS     TaskTLS

	Block         bool
	RedirectRules []Rule // the first that matches the URL applies
	Redirect      *Rule  // for all other requests, or nil
	Rewrites      []Rule // all apply to the path, after Strip
	AddPrefix     string // put before the path, after Rewrites

	RequestHeaders                      []Header
	RemoveRequestHeaders, RemoveHeaders HeaderNames

	Users              []string // lines of htpasswd, in addition to those of Auth
	ForwardAuth        string   // the name of a service that has an AuthServer, a URL, or empty
	ForwardAuthHeaders HeaderNames
	AuthServer         string // the path that answers for ForwardAuth of other routes; with it, Hosts may be empty
	ClientCA           string // the name of a secret, or empty
	Publish            string // interfaces and addresses as in label.Publish, or empty for all
}

// Forwards reports whether requests can reach tasks. Otherwise the proxy answers all of them itself.
func (r *Route) Forwards() bool { return !r.Block && r.Redirect == nil }

// FirstHost returns the route's first host name, or "localhost" if it has none.
func (r *Route) FirstHost() string {
	for _, h := range r.Hosts {
		if h != AnyHost {
			return h
		}
	}
	return "localhost"
}

// TaskTLS says how the certificates of tasks are verified if the protocol is HTTPS.
type TaskTLS struct {
	CA         string // the name of a secret, or empty for the system's roots
	ServerName string // empty means the route's first host name
	Insecure   bool   // whether any certificate is accepted
}

// Rate limits the requests of each client. The zero value means no limit.
type Rate struct {
	Requests int
	Per      time.Duration
}

// Header is a header of a request or response.
type Header struct{ Name, Value string }

// Parse returns the routes that a service's labels define, sorted by name, and an error that lists all invalid and unknown
// labels. It omits routes with invalid values: a route whose list of allowed networks cannot be parsed must not be open to
// everyone.
func Parse(labels map[string]string) ([]Route, error) {
	var problems []error
	common, named := map[string]string{}, map[string]map[string]string{}
	for _, l := range slices.Sorted(maps.Keys(labels)) {
		rest, ok := strings.CutPrefix(l, label.HTTP+".")
		if !ok {
			if l == label.HTTP {
				problems = append(problems, fmt.Errorf("unknown label %s: use %s", l, label.HTTPHost))
			}
			continue
		}
		if label.IsRouteSetting(rest) {
			common[rest] = labels[l]
			continue
		}
		name, setting, _ := strings.Cut(rest, ".")
		if !label.IsRouteSetting(setting) || !routeName.MatchString(name) {
			problems = append(problems, unknown(l, name, setting))
			continue
		}
		if named[name] == nil {
			named[name] = map[string]string{}
		}
		named[name][setting] = labels[l]
	}
	if len(problems) > 0 && len(named) == 0 && common[hostSetting] == "" {
		return nil, errors.Join(problems...)
	}

	var routes []Route
	add := func(name string, settings map[string]string) {
		r, err := parse(name, settings)
		if err == nil {
			err = overlap(routes, r)
		}
		if err != nil {
			problems = append(problems, err)
			return
		}
		routes = append(routes, r)
	}
	if common[hostSetting] != "" || common[setting(label.HTTPAuthServer)] != "" || len(common) > 0 && len(named) == 0 {
		add("", common)
	}
	for _, name := range slices.Sorted(maps.Keys(named)) {
		add(name, inherit(named[name], common))
	}
	return routes, errors.Join(problems...)
}

// inherit returns the settings of a named route, with the unnamed labels as defaults. So a password or a list of allowed networks
// protects all routes of a service, unless a route overrides it.
func inherit(own, common map[string]string) map[string]string {
	all := maps.Clone(common)
	for _, l := range []string{ // these belong to one path
		label.HTTPPath, label.HTTPMatch, label.HTTPStrip, label.HTTPRewrite, label.HTTPAddPrefix, label.HTTPRedirect, label.HTTPBlock, label.HTTPAuthServer,
	} {
		delete(all, setting(l))
	}
	maps.Copy(all, own)
	return all
}

// unknown returns the error for an unknown label.
func unknown(l, name, setting string) error {
	if setting == "" || !routeName.MatchString(name) {
		return fmt.Errorf("unknown label %s: there are %s.%s; further routes have a name of lower-case letters, digits and - before that, such as %s.api.host",
			l, label.HTTP, strings.Join(words(), ", "), label.HTTP)
	}
	return fmt.Errorf("unknown label %s: %q is none of %s", l, setting, strings.Join(words(), ", "))
}

// overlap returns an error if one of a service's routes already has a host and path of r.
func overlap(routes []Route, r Route) error {
	for _, other := range routes {
		if other.Path != r.Path || other.Match != r.Match {
			continue
		}
		for _, h := range slices.Concat(r.Hosts, r.Redirects) {
			if slices.Contains(other.Hosts, h) || slices.Contains(other.Redirects, h) {
				return fmt.Errorf("label %s: %s%s already belongs to %s", key(r.Name, hostSetting), h, r.Path, key(other.Name, hostSetting))
			}
		}
	}
	return nil
}

// key returns the label for a setting of a route.
func key(name, setting string) string {
	if name == "" {
		return label.HTTP + "." + setting
	}
	return label.HTTP + "." + name + "." + setting
}

// Ports returns the sorted ports that a service's routes forward to. The first is zero if a route uses the default port.
func Ports(labels map[string]string) []uint16 {
	routes, _ := Parse(labels)
	return PortsOf(routes)
}

// PortsOf is like Ports for parsed routes.
func PortsOf(routes []Route) []uint16 {
	var ports []uint16
	for _, r := range routes {
		ports = append(ports, r.Port)
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}

// Secrets returns the names of the secrets that the routes of a service need, sorted.
func Secrets(labels map[string]string) []string {
	routes, _ := Parse(labels)
	return SecretsOf(routes)
}

// SecretsOf is like Secrets for parsed routes.
func SecretsOf(routes []Route) []string {
	var names []string
	for _, r := range routes {
		for _, name := range []string{r.Certificate, r.DNS, r.Auth, r.ClientCA, r.TaskTLS.CA} {
			if name != "" {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
