package traefik

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/meshd/meshd/meshd/routing/route"
)

// verdict says whether a rule matches the requests of a place. With this order, && is the minimum and || is the maximum.
type verdict int

const (
	never verdict = iota
	sometimes
	always
)

func verdictOf(matches bool) verdict {
	if matches {
		return always
	}
	return never
}

// place is a host and path. It stands for the requests that belong to no narrower place.
type place struct{ host, path, match string }

func prefixPlace(path string) place {
	if path == "/" {
		return place{}
	}
	return place{path: path, match: route.Prefix}
}

// covers reports whether the path of p matches all requests of q.
func (p place) covers(q place) bool {
	if p.match == route.Exact {
		return q.match == route.Exact && q.path == p.path
	}
	return strings.HasPrefix(q.path, p.path)
}

type matcher func(place) verdict

// rule is the parsed rule of a router.
type rule struct {
	matches matcher
	hosts   []string
	paths   []place // without hosts
	doubt   string  // why the verdict may be "sometimes"
}

// maxRule is the length in bytes of the longest rule that is evaluated.
const maxRule = 64 << 10

var quoted = regexp.MustCompile("[`'\"]([^`'\"/(), ]+)")

// parseRule parses a rule of Traefik 2 or 3, which has the syntax of a Go expression. A rule with a syntax error may match any
// request for the hosts that it seems to name.
func parseRule(text string) (*rule, error) {
	r := &rule{}
	if e, err := parser.ParseExpr(text); err == nil && len(text) <= maxRule {
		if r.matches = r.expression(e); r.matches != nil {
			return r, nil
		}
	}
	r = &rule{}
	for _, m := range quoted.FindAllStringSubmatch(text, route.MaxHosts) {
		r.host(m[1])
	}
	r.matches = func(p place) verdict { return verdictOf(len(r.hosts) == 0 || slices.Contains(r.hosts, p.host)) }
	return r, fmt.Errorf("rule %.200q is not valid", text)
}

// expression returns nil if e is not valid in a rule.
func (r *rule) expression(e ast.Expr) matcher {
	switch e := e.(type) {
	case *ast.ParenExpr:
		return r.expression(e.X)
	case *ast.UnaryExpr:
		if x := r.expression(e.X); x != nil && e.Op == token.NOT {
			return func(p place) verdict { return always - x(p) }
		}
	case *ast.BinaryExpr:
		switch x, y := r.expression(e.X), r.expression(e.Y); {
		case x == nil || y == nil:
		case e.Op == token.LAND:
			return both(x, y)
		case e.Op == token.LOR:
			return either(x, y)
		}
	case *ast.CallExpr:
		if name, ok := e.Fun.(*ast.Ident); ok && len(e.Args) > 0 {
			return r.call(name.Name, e.Args)
		}
	}
	return nil
}

func both(x, y matcher) matcher   { return func(p place) verdict { return min(x(p), y(p)) } }
func either(x, y matcher) matcher { return func(p place) verdict { return max(x(p), y(p)) } }

func (r *rule) call(name string, args []ast.Expr) matcher {
	out := matcher(func(place) verdict { return never })
	for _, arg := range args {
		literal, ok := arg.(*ast.BasicLit)
		if !ok || literal.Kind != token.STRING {
			return nil
		}
		v, _ := strconv.Unquote(literal.Value) // the parser has checked it
		var m matcher
		switch strings.ToLower(name) {
		case "host", "hostheader":
			m = r.host(v)
		case "hostregexp":
			m = r.hostPattern(v)
		case "path":
			m = r.path(v, true)
		case "pathprefix":
			m = r.path(v, false)
		case "pathregexp":
			m = r.pathPattern(v)
		default:
			m = r.unknown("matcher " + name)
		}
		if m == nil {
			return nil
		}
		out = either(out, m)
	}
	return out
}

func (r *rule) unknown(what string) matcher {
	r.doubt = what + " is not supported"
	return func(place) verdict { return sometimes }
}

func (r *rule) host(v string) matcher {
	h, err := route.ParseHost(v)
	if err != nil {
		return nil
	}
	r.hosts = append(r.hosts, h)
	wildcard := h[0] == '*'
	return func(p place) verdict { return verdictOf(p.host == h || wildcard && route.Wildcard(p.host) == h) }
}

// variable matches {name} and {name:expression} in a pattern of Traefik 2.
var variable = regexp.MustCompile(`\{[A-Za-z_][\w-]*(?::((?:[^{}]|\{[^{}]*\})*))?\}`)

func (r *rule) hostPattern(v string) matcher {
	if variables := variable.FindAllStringSubmatch(v, -1); variables != nil {
		parts := variable.Split(v, -1)
		for i := range parts {
			parts[i] = regexp.QuoteMeta(parts[i])
		}
		for i, m := range variables {
			if m[1] == "" {
				m[1] = "[^.]+"
			}
			parts[i] += "(" + m[1] + ")"
		}
		v = "(?i)^" + strings.Join(parts, "") + "$"
	}
	re, err := regexp.Compile(v)
	if err != nil {
		return nil
	}
	if core := strings.Trim(strings.TrimPrefix(v, "(?i)"), "^()$"); core == ".+" || core == ".*" {
		return func(place) verdict { return always }
	}
	other := r.unknown("HostRegexp for hosts that no Host rule names")
	return func(p place) verdict {
		if p.host[0] == '*' {
			return other(p)
		}
		return verdictOf(re.MatchString(p.host))
	}
}

// plainPath returns the longest beginning of a path that a route can have.
func plainPath(v string) string {
	v = v[:min(len(v), route.MaxPath)]
	if i := strings.IndexFunc(v, func(c rune) bool { return c <= ' ' || c > '~' || strings.ContainsRune(`{?#%*;\`, c) }); i >= 0 {
		v = v[:i]
	}
	if !strings.HasPrefix(v, "/") || route.Clean(v) != v {
		return "/"
	}
	return v
}

func (r *rule) path(v string, exact bool) matcher {
	if plain := plainPath(v); plain != v {
		return both(r.path(plain, false), r.unknown(fmt.Sprintf("path %q", v)))
	}
	at := prefixPlace(v)
	if exact {
		at = place{path: v, match: route.Exact}
	}
	r.paths = append(r.paths, at)
	return func(p place) verdict { return verdictOf(at.covers(p)) }
}

// pathPattern narrows a regular expression down to the text that it begins with.
func (r *rule) pathPattern(v string) matcher {
	prefix := "/"
	if rest, anchored := strings.CutPrefix(v, "^"); anchored && !strings.Contains(v, "|") {
		if re, err := regexp.Compile(rest); err == nil {
			prefix, _ = re.LiteralPrefix()
		}
	}
	return both(r.path(prefix, false), r.unknown("matcher PathRegexp"))
}
