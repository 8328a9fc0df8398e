package route

import (
	"encoding/hex"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// guarded is a place with a restriction, and its path as fold returns it.
type guarded struct {
	*Place
	folded string
}

// restricts reports whether the route refuses some clients or requests.
func (r *Route) restricts() bool { return r.Guarded() || r.Rate != Rate{} }

// Guarded reports whether the route is closed to some clients.
func (r *Route) Guarded() bool {
	return r.Block || r.Auth != "" || len(r.Users) > 0 || r.ForwardAuth != "" || r.ClientCA != "" || len(r.Allow) > 0 || r.Publish != ""
}

// Lookalikes returns the restricted places that a request does not match, although an application may take its path for theirs. Express
// and IIS, for example, serve /admin at /Admin. routed is the result of Match for the host and the decoded path.
func (t *Table) Lookalikes(host, path string, routed *Place) (out []*Place) {
	candidates := t.hosts[routed.Host].guarded
	if own := t.hosts[host]; own != nil && host != routed.Host { // its routes come before those of a wildcard
		candidates = slices.Concat(own.guarded, candidates)
	}
	if len(candidates) == 0 {
		return nil
	}
	path = fold(path)
	resolved, unresolved := Clean(path), ""
	if before, _, climbs := strings.Cut(path+"/", "/../"); climbs { // see Crosses
		unresolved = Clean(before + "/")
	}
	for _, g := range candidates {
		if (g.matches(resolved) || unresolved != "" && g.matches(unresolved)) && g.precedes(routed) {
			out = append(out, g.Place)
		}
	}
	return out
}

// matches reports whether the place covers a folded path. Many applications ignore a trailing slash.
func (g guarded) matches(path string) bool {
	if g.Match == Exact {
		return strings.TrimSuffix(path, "/") == strings.TrimSuffix(g.folded, "/")
	}
	rest, found := strings.CutPrefix(path, g.folded)
	return found && (g.Match == Prefix || rest == "" || rest[0] == '/')
}

// precedes reports whether the place would win over another if both matched. So a route for /admin/public or /Admin keeps its own rules.
func (g guarded) precedes(other *Place) bool {
	if g.Host != other.Host {
		return true
	}
	return other.Match != Exact && (g.Match == Exact || len(g.Path) > len(other.Path))
}

var escaped = regexp.MustCompile(`%[0-9A-Fa-f]{2}`)

// fold returns the most lenient reading of a decoded path. It decodes the path a second time, and ignores case. It ends each segment at
// the characters that some servers cut at, and removes the trailing dots and spaces that Windows ignores. It keeps "..".
func fold(path string) string {
	if !strings.ContainsFunc(path, unusual) && !strings.Contains(path, "./") && !strings.HasSuffix(path, ".") {
		return path
	}
	path = escaped.ReplaceAllStringFunc(path, func(code string) string {
		c, _ := hex.DecodeString(code[1:]) // the pattern has checked it
		return string(c)
	})
	parts := split(strings.ToLower(strings.ToUpper(path))) // the upper case of ı and ſ is I and S
	for i, part := range parts {
		if end := strings.IndexAny(part, "?#\x00"); end >= 0 {
			part = part[:end]
		}
		if part = strings.TrimRightFunc(part, unicode.IsSpace); part != ".." {
			part = strings.TrimRight(part, ". ")
		}
		parts[i] = part
	}
	return strings.Join(parts, "/")
}

// unusual reports whether fold may change a path with this character.
func unusual(c rune) bool {
	return c <= ' ' || c > '~' || 'A' <= c && c <= 'Z' || strings.ContainsRune(`%;\?#`, c)
}
