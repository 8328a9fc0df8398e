package traefik

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label"
)

// maxMiddlewares limits the middlewares of a router, and so ends chains that contain themselves.
const maxMiddlewares = 64

// errOrder means that a middleware depends on an earlier one. The proxy applies the settings of a route in a fixed order.
var errOrder = errors.New("it is not supported after a middleware that changes the request; list it earlier")

// use adds the settings of middlewares to the router.
func (r *router) use(names []string, shared definitions) error {
	for _, name := range names {
		if r.middlewares++; r.middlewares > maxMiddlewares {
			return fmt.Errorf("it has more than %d middlewares, or a chain contains itself", maxMiddlewares)
		}
		d, err := shared.find(r.owner, name)
		switch kinds := d.options.groups(); {
		case err != nil:
		case len(kinds) > 1:
			err = errors.New("it has several kinds")
		case len(d.options) == 1 && d.options["chain.middlewares"] != "":
			if err := r.use(d.options.list("chain.middlewares"), shared); err != nil {
				return err
			}
		default:
			kind := sorted(kinds)[0]
			err = cmp.Or(r.apply(kind, kinds[kind]), kinds[kind].rest())
		}
		if err != nil {
			return fmt.Errorf("middleware %q: %w", name, err)
		}
	}
	return nil
}

func (r *router) apply(kind string, o options) error {
	switch kind {
	case "redirectscheme":
		o.flag("permanent")
		if r.toHTTPS = true; o.take("scheme") != route.HTTPS || cmp.Or(o.take("port"), "443") != "443" {
			return errors.New("only redirects to https on port 443 are supported")
		}
	case "redirectregex":
		return r.redirect(o)
	case "stripprefix", "addprefix", "replacepath", "replacepathregex":
		return r.changePath(kind, o)
	case "ipallowlist", "ipwhitelist":
		return r.once(label.HTTPAllow, "sourceRange", strings.Join(o.list("sourcerange"), ","))
	case "basicauth":
		return r.basicAuth(o)
	case "forwardauth":
		return r.forwardAuth(o)
	case "headers":
		return r.headers(o)
	case "ratelimit":
		return r.rateLimit(o)
	case "buffering":
		o.ignore("memrequestbodybytes", "memresponsebodybytes", "retryexpression")
		if n := o.number("maxrequestbodybytes"); n != 0 {
			return r.once(label.HTTPMaxBody, "maxRequestBodyBytes", strconv.Itoa(n))
		}
	case "compress":
		if o[""] == "" || o.flag("") {
			r.set(label.HTTPCompress, "on")
		}
		o.ignore("minresponsebodybytes", "encodings", "defaultencoding")
	case "retry": // the proxy always retries
		o.ignore("attempts", "initialinterval")
	default:
		return fmt.Errorf("the kind %q is not supported", kind)
	}
	return nil
}

// once sets a label that is required, and that a route can have only once.
func (r *router) once(l, option, v string) error {
	switch {
	case v == "":
		return fmt.Errorf("option %s is required", option)
	case cmp.Or(r.settings[l], v) != v:
		return errors.New("a router can have only one middleware of this kind")
	}
	r.settings[l] = v
	return nil
}

// add appends to a label that is a list.
func (r *router) add(l, separator, v string) {
	r.settings[l] = strings.TrimPrefix(r.settings[l]+separator+v, separator)
}

func (r *router) basicAuth(o options) error {
	o.ignore("realm")
	if o.flag("removeheader") {
		r.add(label.HTTPRemoveRequestHeaders, ",", "Authorization")
	}
	users := o.list("users")
	for i, line := range users {
		if _, _, ok := route.ParseUser(line); !ok {
			return fmt.Errorf("user %d has no hash of htpasswd; in a stack file, write each $ as $$", i+1)
		}
	}
	return cmp.Or(o.rest(), r.once(label.HTTPUsers, "users", strings.Join(users, ",")))
}

func (r *router) forwardAuth(o options) error {
	if r.changesPath() || r.changesHeaders() {
		return errOrder
	}
	o.flag("trustforwardheader") // the swarm's trusted proxies decide
	o.ignore("maxresponsebodysize")
	for _, name := range o.list("authresponseheaders") {
		r.add(label.HTTPForwardAuthHeaders, ",", name)
	}
	if !strings.Contains(o["address"], "://") {
		return errors.New("option address must be a URL")
	}
	return r.once(label.HTTPForwardAuth, "address", o.take("address"))
}

// qualifyAuthServers adds the stack of a middleware to the name of its authentication server, if that name is ambiguous. The proxy would
// look in the stack of each route first, where a namesake may answer 200 to everything.
func qualifyAuthServers(middlewares definitions, all []*source) {
	const address = "forwardauth.address"
	for _, list := range middlewares {
		for _, d := range list {
			u, err := url.Parse(d.options[address])
			if err != nil || u.Host == "" {
				continue
			}
			stack, name := d.owner.Labels["com.docker.stack.namespace"], strings.TrimPrefix(u.Hostname(), "tasks.")
			meant := func(s *source) bool { return s.name == stack+"_"+name }
			namesake := func(s *source) bool { return !meant(s) && strings.HasSuffix("_"+s.name, "_"+name) }
			if !strings.Contains(stack+name, ".") && slices.ContainsFunc(all, meant) && slices.ContainsFunc(all, namesake) {
				u.Host = stack + "_" + strings.TrimPrefix(u.Host, "tasks.")
				d.options[address] = u.String()
			}
		}
	}
}

// rateLimit translates a token bucket. That of a route holds its number of requests, and refills within its time.
func (r *router) rateLimit(o options) error {
	average, burst := o.number("average"), max(o.number("burst"), 1)
	period := time.Duration(cmp.Or(o.number("period"), 1)) * time.Second
	if d, err := time.ParseDuration(o["period"]); err == nil {
		period = d
		o.ignore("period")
	}
	if average == 0 {
		return nil
	}
	return r.once(label.HTTPRate, "average", fmt.Sprintf("%d/%v", burst, period*time.Duration(burst)/time.Duration(average)))
}

func (r *router) redirect(o options) error {
	if r.changesPath() {
		return errOrder
	}
	status := " 302"
	if o.flag("permanent") {
		status = " 301"
	}
	return r.addRule(label.HTTPRedirectRegex, o.take("regex"), o.take("replacement"), status)
}

func (r *router) addRule(l, from, to, suffix string) error {
	if from == "" || to == "" || strings.ContainsFunc(from+to, unicode.IsSpace) {
		return errors.New("its expression and replacement must not be empty or contain spaces")
	}
	r.add(l, "\n", from+" "+to+suffix)
	return nil
}

func (r *router) changesPath() bool {
	return len(r.strips) > 0 || r.settings[label.HTTPRewrite] != "" || r.settings[label.HTTPAddPrefix] != ""
}

func (r *router) changePath(kind string, o options) error {
	switch {
	case r.settings[label.HTTPAddPrefix] != "" || kind == "stripprefix" && r.changesPath():
		return errOrder
	case kind == "addprefix":
		return r.once(label.HTTPAddPrefix, "prefix", o.take("prefix"))
	case kind == "replacepath":
		return r.addRule(label.HTTPRewrite, "(?s)^.*$", strings.ReplaceAll(o.take("path"), "$", "$$"), "")
	case kind == "replacepathregex":
		return r.addRule(label.HTTPRewrite, o.take("regex"), o.take("replacement"), "")
	}
	o.flag("forceslash") // an empty path is sent as / in any case
	for _, prefix := range o.list("prefixes") {
		if plainPath(prefix) != prefix {
			return fmt.Errorf("prefix %q is not supported", prefix)
		}
		r.strips, r.paths = append(r.strips, prefix), append(r.paths, prefixPlace(prefix))
	}
	return nil
}
