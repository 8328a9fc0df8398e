package route

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/go-units"
	"golang.org/x/net/idna"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/redact"
)

// Limits of a route. The proxy of every node has all routes in memory, and each host name may need a certificate.
const (
	// MaxHosts is the maximum number of host names of a route.
	MaxHosts = 1000
	// MaxPath is the maximum length of a route's path in bytes.
	MaxPath = 1024
	// MaxHeaders is the maximum total size in bytes of the headers that a route adds to responses. Many clients reject more than
	// 8 KiB.
	MaxHeaders = 4 << 10
	// MaxWeight is the largest weight, as for load balancing elsewhere.
	MaxWeight = 256
)

// maxTime is the longest duration that a label may specify.
const maxTime = 24 * time.Hour

// Setting names: labels without the common prefix and the route name. headerSetting is followed by a dot and the header's name.
var (
	hostSetting   = setting(label.HTTPHost)
	pathSetting   = setting(label.HTTPPath)
	stripSetting  = setting(label.HTTPStrip)
	headerSetting = setting(label.HTTPHeader)
	weightSetting = setting(label.HTTPWeight)

	requestHeaderSetting = setting(label.HTTPRequestHeader)
)

func setting(l string) string { return strings.TrimPrefix(l, label.HTTP+".") }

var (
	routeName  = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?$`)
	hostName   = regexp.MustCompile(`^(\*\.)?([a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?\.)*[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?$`)
	secretName = regexp.MustCompile(`^[a-zA-Z0-9]([a-zA-Z0-9._-]*[a-zA-Z0-9])?$`)
)

// settings returns the parser for each setting. Parsers are called only with non-empty values.
func settings() map[string]func(r *Route, v string) error {
	return map[string]func(r *Route, v string) error{
		hostSetting:                    (*Route).setHosts,
		pathSetting:                    (*Route).setPath,
		stripSetting:                   func(r *Route, v string) error { return onOrOff(v, &r.Strip) },
		setting(label.HTTPPort):        (*Route).setPort,
		setting(label.HTTPProtocol):    (*Route).setProtocol,
		setting(label.HTTPTLS):         (*Route).setTLS,
		setting(label.HTTPCertificate): func(r *Route, v string) error { return secret(v, &r.Certificate) },
		setting(label.HTTPDNS):         func(r *Route, v string) error { return secret(v, &r.DNS) },
		setting(label.HTTPWWW):         func(*Route, string) error { return nil }, // parse applies it to all hosts
		setting(label.HTTPAuth):        func(r *Route, v string) error { return secret(v, &r.Auth) },
		setting(label.HTTPAllow):       (*Route).setAllow,
		setting(label.HTTPMaxBody):     (*Route).setMaxBody,
		setting(label.HTTPTimeout):     func(r *Route, v string) error { return duration(v, &r.Timeout) },
		setting(label.HTTPRate):        (*Route).setRate,
		setting(label.HTTPCompress):    func(r *Route, v string) error { return onOrOff(v, &r.Compress) },
		setting(label.HTTPSticky):      func(r *Route, v string) error { return onOrOff(v, &r.Sticky) },
		weightSetting:                  (*Route).setWeight,
		setting(label.HTTPHealth):      (*Route).setHealth,

		setting(label.HTTPMatch):                (*Route).setMatch,
		setting(label.HTTPBlock):                func(r *Route, v string) error { return onOrOff(v, &r.Block) },
		setting(label.HTTPRedirect):             (*Route).setRedirect,
		setting(label.HTTPRedirectRegex):        func(r *Route, v string) error { return parseRules(v, &r.RedirectRules, true) },
		setting(label.HTTPRewrite):              func(r *Route, v string) error { return parseRules(v, &r.Rewrites, false) },
		setting(label.HTTPAddPrefix):            (*Route).setAddPrefix,
		setting(label.HTTPRemoveRequestHeaders): func(r *Route, v string) error { return r.RemoveRequestHeaders.set(v) },
		setting(label.HTTPRemoveHeaders):        func(r *Route, v string) error { return r.RemoveHeaders.set(v) },
		setting(label.HTTPUsers):                (*Route).setUsers,
		setting(label.HTTPForwardAuth):          (*Route).setForwardAuth,
		setting(label.HTTPForwardAuthHeaders):   func(r *Route, v string) error { return r.ForwardAuthHeaders.set(v) },
		setting(label.HTTPAuthServer):           (*Route).setAuthServer,
		setting(label.HTTPClientCA):             func(r *Route, v string) error { return secret(v, &r.ClientCA) },
		setting(label.HTTPPublish):              func(r *Route, v string) error { r.Publish = v; return nil },
		setting(label.HTTPTaskCA):               func(r *Route, v string) error { return secret(v, &r.TaskTLS.CA) },
		setting(label.HTTPTaskName):             (*Route).setTaskName,
		setting(label.HTTPTaskVerify):           (*Route).setTaskVerify,
	}
}

// readers caches the result of settings.
var readers = settings()

// words returns the names of all settings, for error messages.
func words() []string {
	return slices.Sorted(slices.Values(append(slices.Collect(maps.Keys(readers)), headerSetting+".NAME", requestHeaderSetting+".NAME")))
}

// parse parses the settings of one route. A label with an empty value is ignored.
func parse(name string, values map[string]string) (Route, error) {
	r := Route{Name: name, Protocol: HTTP}
	var problems []error
	wrong := func(setting string, err error) {
		value := redact.Label(key(name, setting), values[setting])
		if slices.Contains([]string{label.HTTPAuth, label.HTTPDNS, label.HTTPCertificate}, key("", setting)) {
			value = redact.Hidden // it may be the content of the secret instead of its name
		}
		problems = append(problems, fmt.Errorf("label %s=%s: %w", key(name, setting), value, err))
	}
	for _, s := range slices.Sorted(maps.Keys(values)) {
		v := strings.TrimSpace(values[s])
		if v == "" {
			continue
		}
		if read := readers[s]; read != nil {
			if err := read(&r, v); err != nil {
				wrong(s, err)
			}
			continue
		}
		if err := r.addHeader(s, v); err != nil {
			wrong(s, err)
		}
	}
	size := 0
	for _, h := range slices.Concat(r.Headers, r.RequestHeaders) {
		size += len(h.Name) + len(h.Value)
	}
	if size > MaxHeaders {
		problems = append(problems, fmt.Errorf("labels %s.*: all headers together may have %d bytes, these have %d", key(name, headerSetting), MaxHeaders, size))
	}
	if www := setting(label.HTTPWWW); values[www] != "" {
		if err := r.redirectWWW(values[www]); err != nil {
			wrong(www, err)
		}
	}
	if len(problems) > 0 {
		return r, errors.Join(problems...)
	}
	r.normalizePath()
	return r, r.check()
}

// normalizePath gives equal routes the same Path and Match.
func (r *Route) normalizePath() {
	switch {
	case r.Match == Exact:
		r.Path = cmp.Or(r.Path, "/")
	case r.Match == Segments || len(r.Path) <= 1:
		r.Path, r.Match = strings.TrimSuffix(r.Path, "/"), Segments
	}
}

// check returns an error if settings are missing or contradict each other.
func (r *Route) check() error {
	own := func(l string) string { return key(r.Name, setting(l)) }
	switch {
	case len(r.Hosts) == 0 && r.AuthServer == "":
		return fmt.Errorf("label %s is missing: other labels of the route have no effect without a host name", own(label.HTTPHost))
	case r.Strip && r.Path == "":
		return fmt.Errorf("label %s: there is no %s to take away", own(label.HTTPStrip), own(label.HTTPPath))
	case r.ClientCA != "" && r.Plain:
		return fmt.Errorf("label %s: client certificates need HTTPS, but %s is off", own(label.HTTPClientCA), own(label.HTTPTLS))
	case r.ForwardAuth != "" && r.AuthServer != "":
		return fmt.Errorf("label %s belongs on the services that this one protects", own(label.HTTPForwardAuth))
	case r.TaskTLS.Insecure && r.TaskTLS.CA != "":
		return fmt.Errorf("label %s has no effect while %s is off", own(label.HTTPTaskCA), own(label.HTTPTaskVerify))
	case r.TaskTLS != TaskTLS{} && r.Protocol != HTTPS:
		return fmt.Errorf("labels %s need %s=%s", key(r.Name, "task-*"), own(label.HTTPProtocol), HTTPS)
	}
	return nil
}

func (r *Route) setHosts(v string) error {
	for h := range strings.SplitSeq(v, ",") {
		if h = strings.TrimSpace(h); h == AnyHost {
			r.Hosts = append(r.Hosts, h)
			continue
		}
		ascii, err := ParseHost(h)
		if err != nil {
			return err
		}
		r.Hosts = append(r.Hosts, ascii)
	}
	slices.Sort(r.Hosts)
	if r.Hosts = slices.Compact(r.Hosts); len(r.Hosts) > MaxHosts {
		return fmt.Errorf("a route may have %d host names, this one has %d", MaxHosts, len(r.Hosts))
	}
	return nil
}

// ParseHost validates a host name or wildcard and returns it in lower-case ASCII (Punycode), as certificates and clients use it.
func ParseHost(h string) (string, error) {
	ascii := strings.TrimSuffix(strings.ToLower(h), ".")
	if strings.ContainsFunc(ascii, func(c rune) bool { return c > '~' }) {
		rest, wildcard := strings.CutPrefix(ascii, "*.")
		converted, err := idna.Lookup.ToASCII(rest)
		if err != nil {
			return "", fmt.Errorf("%q is no host name: %w", h, err)
		}
		if ascii = converted; wildcard {
			ascii = "*." + converted
		}
	}
	const longest = 253
	if len(ascii) > longest || !hostName.MatchString(ascii) {
		return "", fmt.Errorf("%q is no host name such as shop.example.com or *.example.com, without a scheme, port or path", h)
	}
	return ascii, nil
}

// redirectWWW splits the hosts into canonical names and redirects. v is "add" if the canonical names have www, or "remove".
func (r *Route) redirectWWW(v string) error {
	if v != "add" && v != "remove" {
		return errors.New("must be add or remove")
	}
	hosts := r.Hosts
	r.Hosts = nil
	for _, h := range hosts {
		if strings.HasPrefix(h, "*") {
			r.Hosts = append(r.Hosts, h)
			continue
		}
		bare := strings.TrimPrefix(h, "www.")
		if v == "add" {
			r.Hosts, r.Redirects = append(r.Hosts, "www."+bare), append(r.Redirects, bare)
		} else {
			r.Hosts, r.Redirects = append(r.Hosts, bare), append(r.Redirects, "www."+bare)
		}
	}
	for _, list := range []*[]string{&r.Hosts, &r.Redirects} {
		slices.Sort(*list)
		*list = slices.Compact(*list)
	}
	return nil
}

func (r *Route) setPath(v string) error {
	r.Path = Clean(v)
	return checkPath(v)
}

func checkPath(v string) error {
	clean := Clean(v)
	if !strings.HasPrefix(v, "/") || len(v) > MaxPath || strings.ContainsAny(v, "?#%*;\\") || strings.ContainsFunc(v, control) || clean != v && clean+"/" != v {
		return fmt.Errorf("must be the beginning of a path such as /api, not encoded, without a pattern, and %d bytes at most", MaxPath)
	}
	return nil
}

func (r *Route) setMatch(v string) error {
	switch v {
	case "segments":
	case Prefix, Exact:
		r.Match = v
	default:
		return fmt.Errorf("must be segments, %s or %s", Prefix, Exact)
	}
	return nil
}

func (r *Route) setTLS(v string) error {
	if r.Plain, r.OptionalTLS = label.IsOff(v), v == "optional"; !r.Plain && !r.OptionalTLS && !label.IsOn(v) {
		return errors.New("must be optional, off or on")
	}
	return nil
}

func (r *Route) setTaskName(v string) (err error) {
	if r.TaskTLS.ServerName, err = ParseHost(v); err != nil || strings.HasPrefix(v, "*") {
		return errors.New("must be a host name such as app.internal")
	}
	return nil
}

func control(c rune) bool { return c < ' ' || c == 0x7f }

func (r *Route) setPort(v string) error {
	n, err := strconv.ParseUint(v, 10, 16)
	if err != nil || n == 0 {
		return errors.New("must be a port, 1 to 65535")
	}
	r.Port = uint16(n)
	return nil
}

func (r *Route) setProtocol(v string) error {
	if v != HTTP && v != HTTPS && v != H2C && v != Proxy {
		return fmt.Errorf("must be %s, %s, %s or %s", HTTP, HTTPS, H2C, Proxy)
	}
	r.Protocol = v
	return nil
}

func (r *Route) setAllow(v string) (err error) {
	r.Allow, err = ParseNetworks(v)
	return err
}

// ParseNetworks parses a comma-separated list of networks and addresses.
func ParseNetworks(v string) (out []netip.Prefix, err error) {
	if v == "" {
		return nil, nil
	}
	for one := range strings.SplitSeq(v, ",") {
		one = strings.TrimSpace(one)
		p, err := netip.ParsePrefix(one)
		if a, aerr := netip.ParseAddr(one); aerr == nil && a.Zone() == "" {
			p, err = netip.PrefixFrom(a, a.BitLen()), nil
		}
		if err != nil || p.Addr().Is4In6() {
			return nil, fmt.Errorf("%q is no network or address such as 192.0.2.0/24 or 2001:db8::/32", one)
		}
		out = append(out, p.Masked())
	}
	return out, nil
}

func (r *Route) setMaxBody(v string) error {
	n, err := units.RAMInBytes(v)
	if err != nil || n <= 0 {
		return errors.New("must be a size such as 10MB")
	}
	r.MaxBody = n
	return nil
}

func (r *Route) setRate(v string) error {
	requests, per, _ := strings.Cut(v, "/")
	n, err := strconv.Atoi(requests)
	if err != nil || n < 1 || n > 1e6 || duration(per, &r.Rate.Per) != nil {
		return errors.New("must be REQUESTS/TIME such as 100/10s")
	}
	r.Rate.Requests = n
	return nil
}

func (r *Route) setWeight(v string) error {
	n, err := strconv.Atoi(v)
	if err != nil || n < 0 || n > MaxWeight {
		return fmt.Errorf("must be a number from 0 to %d", MaxWeight)
	}
	r.Weighted, r.Weight = true, n
	return nil
}

func (r *Route) setHealth(v string) error {
	if !strings.HasPrefix(v, "/") || len(v) > MaxPath || strings.ContainsAny(v, "# ") || strings.ContainsFunc(v, control) {
		return errors.New("must be a path such as /healthz")
	}
	r.Health = v
	return nil
}

func onOrOff(v string, into *bool) (err error) {
	*into, err = label.ParseSwitch(v)
	return err
}

func (r *Route) setTaskVerify(v string) error {
	verify, err := label.ParseSwitch(v)
	r.TaskTLS.Insecure = !verify
	return err
}

func secret(v string, into *string) error {
	if !secretName.MatchString(v) {
		return errors.New("must be the name of a secret")
	}
	*into = v
	return nil
}

func duration(v string, into *time.Duration) error {
	d, err := time.ParseDuration(v)
	if err != nil || d < time.Millisecond || d > maxTime {
		return fmt.Errorf("must be a time such as 60s, at most %v", maxTime)
	}
	*into = d
	return nil
}
