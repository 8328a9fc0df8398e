package route

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Rule is a redirect or a rewrite.
type Rule struct {
	// From is the expression whose matches are replaced. It is nil for a redirect of the whole route.
	From *regexp.Regexp
	// To is the replacement, in which $1 and ${name} stand for groups of From.
	To string
	// Status is the status of a redirect, or zero for a rewrite.
	Status int
}

// maxRules is the maximum size in bytes of a label with rules. Every request of the route runs through them.
const maxRules = 4 << 10

func (r *Route) setRedirect(v string) (err error) {
	words := strings.Fields(v)
	to := words[0]
	u, err := url.Parse(to)
	if err != nil || len(to) > MaxPath || !isWebURL(u) && (!strings.HasPrefix(to, "/") || strings.HasPrefix(to, "//")) {
		return errors.New("must be a URL such as https://example.com or a path such as /new, and may have a status after it")
	}
	r.Redirect = &Rule{To: to}
	r.Redirect.Status, err = redirectStatus(words[1:])
	return err
}

func isWebURL(u *url.URL) bool {
	return (u.Scheme == HTTP || u.Scheme == HTTPS) && u.Hostname() != "" && u.User == nil
}

// redirectStatus parses the words after the destination of a redirect.
func redirectStatus(words []string) (int, error) {
	if len(words) == 0 {
		return http.StatusFound, nil
	}
	if len(words) > 1 || !slices.Contains([]string{"301", "302", "303", "307", "308"}, words[0]) {
		return 0, errors.New("the status must be 301, 302, 303, 307 or 308")
	}
	return strconv.Atoi(words[0])
}

// parseRules parses lines of an expression and a replacement. Those of redirects may end with a status.
func parseRules(v string, into *[]Rule, redirects bool) error {
	if len(v) > maxRules {
		return fmt.Errorf("may have %d bytes", maxRules)
	}
	for line := range strings.Lines(v) {
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}
		if len(words) < 2 || len(words) > 2 && !redirects || strings.ContainsFunc(words[1], control) {
			return errors.New("each line must be a regular expression, a space and a replacement, such as /old/(.*) /new/$1")
		}
		from, err := regexp.Compile(words[0])
		rule := Rule{From: from, To: words[1]}
		if err == nil && redirects {
			rule.Status, err = redirectStatus(words[2:])
		}
		if err != nil {
			return err
		}
		*into = append(*into, rule)
	}
	return nil
}

func (r *Route) setAddPrefix(v string) error {
	r.AddPrefix = strings.TrimSuffix(v, "/")
	return checkPath(v)
}
