package sso

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
	"github.com/meshd/meshd/orchestrator/store"
)

// Token is a verified ID token.
type Token struct {
	// ID is the same for all encodings and signatures of the token.
	ID, Issuer, Subject string
	Expires             time.Time
	claims              claims
	// infoError says why UserInfo has added no claims.
	infoError error
}

type claims map[string]any

// UnmarshalJSON keeps the digits of numbers.
func (c *claims) UnmarshalJSON(data []byte) error {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	return d.Decode((*map[string]any)(c))
}

func refusal(format string, args ...any) error {
	return errdefs.ErrUnauthenticated.WithMessage(fmt.Sprintf(format, args...))
}

func hash(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

// parse reads a token without verifying it.
func parse(raw string) (*Token, error) {
	var t Token
	_, rest, _ := strings.Cut(raw, ".")
	encoded, _, _ := strings.Cut(rest, ".")
	payload, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || json.Unmarshal(payload, &t.claims) != nil {
		return nil, refusal("this is not an ID token of OpenID Connect")
	}
	t.Issuer, t.Subject = t.text("iss"), t.text("sub")
	t.ID = hash(t.Issuer + " " + cmp.Or(t.text("jti"), string(payload)))
	return &t, nil
}

// values returns the values of a claim, which may be a list.
func (c claims) values(name string) (out []string) {
	list, ok := c[name].([]any)
	if !ok {
		list = []any{c[name]}
	}
	for _, v := range list {
		switch v.(type) {
		case string, bool, json.Number:
			out = append(out, fmt.Sprint(v))
		}
	}
	return out
}

func (c claims) text(name string) string { return strings.Join(c.values(name), ",") }

// values returns those of the claims, but email_verified is always true or false.
func (t *Token) values(name string) []string {
	if name == "email_verified" {
		return []string{fmt.Sprint(t.verified())}
	}
	return t.claims.values(name)
}

func (t *Token) text(name string) string { return strings.Join(t.values(name), ",") }

// lower changes only ASCII letters. Unicode's rules would make different addresses equal.
func lower(s string) string {
	return strings.Map(func(r rune) rune {
		if 'A' <= r && r <= 'Z' {
			r += 'a' - 'A'
		}
		return r
	}, s)
}

func (t *Token) matches(name string, patterns []string, anyCase bool) bool {
	for _, pattern := range patterns {
		values := t.values(name)
		if anyCase {
			pattern, values = lower(pattern), []string{lower(t.text(name))}
		}
		re, err := regexp.Compile("^" + strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*") + "$")
		if err == nil && slices.ContainsFunc(values, re.MatchString) {
			return true
		}
	}
	return false
}

// mismatch returns the first claim that a trust does not accept, or "", and the number of claims before it. The repository comes before the
// other rules, so that the jobs of strangers learn nothing about them.
func (t *Token) mismatch(trust *store.Trust, cluster string) (string, int) {
	audience := cmp.Or(trust.ClientID, cluster)
	if all := t.values("aud"); !slices.Contains(all, audience) || len(all) > 1 && cmp.Or(t.text("azp"), audience) != audience {
		return "aud", 0
	}
	names := slices.Sorted(maps.Keys(trust.Claims))
	f, forJobs := forges[trust.Type]
	if forJobs {
		names = slices.Concat([]string{f.repository}, f.ids, []string{"ref_type", "ref"}, names)
	}
	for i, name := range names {
		if name == "email" && t.doubt(trust) != "" {
			return t.doubt(trust), i + 2 // it says more than another trust's rule for addresses
		}
		if patterns := trust.Claims[name]; t.text(name) == "" || patterns != nil && !t.matches(name, patterns, name == "email" || name == f.repository) {
			return name, i + 1
		}
	}
	return "", 0
}

// Match returns the trusts that accept the token, with the highest role first. An error quotes the token, but no trust.
func (t *Token) Match(trusts []*store.Trust, cluster string) (found []*store.Trust, _ error) {
	claim, best, advice := "iss", -1, `An admin sees the rules with "meshctl access ls"`
	for _, trust := range trusts {
		if trust.Issuer != t.Issuer {
			continue
		}
		if name, n := t.mismatch(trust, cluster); name == "" {
			found = append(found, trust)
		} else if n > best {
			claim, best = name, n
			if accessapi.ForPeople(trust.Type) {
				advice = t.advise(claim)
			}
		}
	}
	if found == nil {
		return nil, refusal("no trust accepts the token's claim %s=%.200q. %s", claim, t.text(claim), advice)
	}
	slices.SortFunc(found, func(a, b *store.Trust) int {
		switch {
		case a.Role == b.Role:
			return cmp.Or(min(len(a.Stacks), 1)-min(len(b.Stacks), 1), cmp.Compare(a.Name, b.Name))
		case access.Role(a.Role).Includes(access.Role(b.Role)):
			return -1
		}
		return 1
	})
	return found, nil
}

// Pin returns the claims of a trust. If it is for the token's repository, they include the numeric IDs.
func (t *Token) Pin(trust *store.Trust) map[string][]string {
	f, claims := forges[trust.Type], maps.Clone(trust.Claims)
	for _, id := range f.ids {
		if claims[id] == nil && trust.Issuer == t.Issuer && t.matches(f.repository, claims[f.repository], true) {
			claims[id] = t.values(id)
		}
	}
	return claims
}

// User returns the name of the token's holder. A name that people choose themselves gets the trust's as a prefix.
func (t *Token) User(trust *store.Trust) string {
	name := t.text("email")
	if !t.verified() || !strings.Contains(name, "@") {
		name = trust.Name + ":" + cmp.Or(t.text(cmp.Or(forges[trust.Type].actor, "preferred_username")), t.Subject)
	}
	return fmt.Sprintf("%.128s", regexp.MustCompile(`[^\pL\pN@.:+_-]`).ReplaceAllString(name, "_"))
}
