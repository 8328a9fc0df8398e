package route

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"github.com/meshd/meshd/orchestrator/label"
)

// This file parses the settings that decide who may use a route.

// passwordHash matches what htpasswd writes with -B, -m and -s, and the MD5 form of "openssl passwd -1".
var passwordHash = regexp.MustCompile(`^(\$2[a-z]?\$(0[4-9]|[12]\d|3[01])\$[./A-Za-z0-9]{53}|\$(apr)?1\$[^$]{0,8}\$[./A-Za-z0-9]{22}|\{SHA\}[+/A-Za-z0-9]{27}=)$`)

// ParseUser splits a line of an htpasswd file, and reports whether it is valid.
func ParseUser(line string) (name, hash string, ok bool) {
	name, hash, _ = strings.Cut(line, ":")
	hash, _, _ = strings.Cut(hash, ":") // a comment may follow
	return name, hash, name != "" && passwordHash.MatchString(hash)
}

func (r *Route) setUsers(v string) error {
	for line := range strings.SplitSeq(strings.ReplaceAll(v, "\n", ","), ",") {
		line = strings.TrimSpace(line)
		if _, _, ok := ParseUser(line); !ok {
			return fmt.Errorf("user %d must be NAME:HASH as htpasswd writes it, with bcrypt, apr1 or SHA1; in a stack file, write each $ as $$", len(r.Users)+1)
		}
		r.Users = append(r.Users, line)
	}
	return nil
}

func (r *Route) setForwardAuth(v string) error {
	r.ForwardAuth = v
	if secretName.MatchString(v) { // services have the same kind of name
		return nil
	}
	u, err := url.Parse(v)
	if err != nil || !isWebURL(u) || len(v) > MaxPath || strings.ContainsAny(v, "# ") || u.Port() != "" && new(Route).setPort(u.Port()) != nil {
		return errors.New("must be the name of a service, or a URL such as http://authelia:9091/api/authz/forward-auth")
	}
	return nil
}

func (r *Route) setAuthServer(v string) error {
	if _, err := url.ParseRequestURI(v); err != nil || new(Route).setHealth(v) != nil {
		return errors.New("must be a path such as /api/authz/forward-auth")
	}
	r.AuthServer = v
	return nil
}

// ParseUsers returns the password hashes in the secret with a name, by user.
func ParseUsers(name string, text []byte) (map[string][]byte, error) {
	hashes := map[string][]byte{}
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		user, hash, ok := ParseUser(line)
		if !ok {
			return nil, fmt.Errorf("secret %s, line %d: want a name and a bcrypt hash as htpasswd -B writes them, or an apr1 or SHA1 hash", name, i+1)
		}
		hashes[user] = []byte(hash)
	}
	return hashes, nil
}

// Guards returns the settings that decide who may use a route, by label. For each one, package revocation tells whether a change is
// stricter, and meshd/features/web/proxy/streams.go whether an open connection may stay.
func (r *Route) Guards() map[string]string {
	return map[string]string{
		label.HTTPAuth: r.Auth, label.HTTPUsers: unordered(r.Users), label.HTTPForwardAuth: r.ForwardAuth, label.HTTPClientCA: r.ClientCA,
		label.HTTPAllow: unordered(r.Allow), label.HTTPBlock: fmt.Sprint(r.Block),
		label.HTTPPublish + " or " + label.Publish: unordered(strings.Split(r.Publish, ",")),
	}
}

func unordered[T any](list []T) string {
	set := map[string]bool{}
	for _, item := range list {
		set[strings.TrimSpace(fmt.Sprint(item))] = true
	}
	return fmt.Sprint(set) // sorts the keys
}
