// Package sso implements single sign-on with OpenID Connect, for people and for the CI jobs of GitHub and GitLab.
//
// A trust (store.Trust) names an issuer, the claims that its ID tokens must have, and the role that their users get. [NewTrust] creates a
// trust. [Issuers.Start] begins the login of a person, [Issuers.Verify] verifies an ID token, and [Token.Match] finds the trusts that
// accept the token.
package sso

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/features/access/accessapi"
	"github.com/meshd/meshd/orchestrator/store"
)

// forge describes the tokens of a CI system.
type forge struct {
	issuer string
	// These are names of claims. ids are pinned, since a repository's name is free for others after a rename.
	repository, actor string
	ids               []string
	// defaults apply unless the trust has the same claim.
	defaults map[string][]string
}

var forges = map[string]forge{
	accessapi.TrustGitHub: {
		issuer: "https://token.actions.githubusercontent.com", repository: "repository", actor: "actor", ids: []string{"repository_id", "repository_owner_id"},
		// Strangers can cause other events that run with the branch's ref, such as pull_request_target and workflow_run.
		defaults: map[string][]string{"event_name": {"push", "release", "schedule", "workflow_dispatch"}},
	},
	accessapi.TrustGitLab: {
		issuer: "https://gitlab.com", repository: "project_path", actor: "user_login", ids: []string{"project_id", "namespace_id"},
		defaults: map[string][]string{"ref_protected": {"true"}},
	},
}

// NewTrust returns the trust for a request, with its defaults. The caller checks the name, the role and the stacks.
func NewTrust(req accessapi.AddTrust) (*store.Trust, error) {
	f, forJobs := forges[req.Type]
	t := &store.Trust{
		ID: store.NewID(), Name: req.Name, Type: req.Type, Issuer: req.Issuer, CA: req.CA, ClientID: req.ClientID, ClientSecret: req.ClientSecret,
		Scopes: req.Scopes, Claims: map[string][]string{}, Role: req.Role, Stacks: req.Stacks, Lifetime: cmp.Or(req.Lifetime, 8*time.Hour),
	}
	maps.Copy(t.Claims, f.defaults)
	maps.Copy(t.Claims, req.Claims)
	if forJobs {
		t.Issuer, t.Lifetime = strings.TrimRight(cmp.Or(t.Issuer, f.issuer), "/"), cmp.Or(req.Lifetime, 30*time.Minute)
	}
	switch repository := t.Claims[f.repository]; {
	case !secure(t.Issuer) || strings.ContainsAny(t.Issuer, "?#"):
		return nil, errors.New("--issuer needs a URL such as https://login.example.com")
	case t.CA != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(t.CA)):
		return nil, errors.New("--issuer-ca needs certificates in PEM")
	case t.Lifetime < time.Minute || t.Lifetime > 24*time.Hour:
		return nil, errors.New("--lifetime must be between 1m and 24h")
	case accessapi.ForPeople(t.Type):
	case !forJobs:
		return nil, fmt.Errorf("unknown type of trust %q", t.Type)
	case len(repository) != 1 || !validRepository(repository[0]):
		return nil, errors.New("--repository needs the path of one repository, such as acme/shop")
	case t.Claims["ref"] == nil || t.Claims["ref_type"] == nil:
		return nil, errors.New("a trust in a repository needs --branch or --tag")
	case t.ClientID+t.ClientSecret != "":
		return nil, errors.New("a trust in a repository has no client")
	}
	return t, checkClaims(t.Claims)
}

func validRepository(path string) bool {
	parts := strings.Split(path, "/")
	return len(parts) > 1 && !slices.Contains(parts, "") && !strings.ContainsAny(path, "*:@, ") && !strings.HasSuffix(path, ".git") &&
		parts[0] != "github.com" && parts[0] != "gitlab.com"
}

func checkClaims(claims map[string][]string) error {
	selective := false
	for name, values := range claims {
		if name == "" || len(values) == 0 || slices.Contains(values, "") {
			return fmt.Errorf("the claim %q needs a name and a value", name)
		}
		everybody := slices.Contains([]string{"iss", "aud", "azp", "email_verified", "xms_edov"}, name)
		for _, value := range values {
			if _, domain, _ := strings.Cut(value, "@"); name == "email" && (domain == "" || value[0] == '@' || strings.ContainsAny(domain, "*@, ")) {
				return fmt.Errorf("%q is neither an e-mail address nor a pattern such as *@example.com", value)
			}
			everybody = everybody || strings.Trim(value, "*") == ""
		}
		selective = selective || !everybody
	}
	if !selective {
		return errors.New("this would trust every account of the issuer: select some with --group, --email or --claim")
	}
	return nil
}

// secure reports whether a URL uses TLS or stays on this machine.
func secure(address string) bool {
	u, err := url.Parse(address)
	return err == nil && u.Host != "" && u.User == nil &&
		(u.Scheme == "https" || u.Scheme == "http" && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()))
}
