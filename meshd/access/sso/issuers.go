package sso

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

// Issuers contacts the issuers of trusts, and no others. The zero value is ready to use.
type Issuers struct {
	connections sync.Map // by URL and CA
}

// Pending is the error of a device flow that still waits for the person.
type Pending string

func (p Pending) Error() string { return string(p) }

// issuer is an issuer with its current settings.
type issuer struct {
	*oidc.Provider
	conn    *connection
	trust   *store.Trust
	Scopes  []string `json:"scopes_supported"`
	Methods []string `json:"token_endpoint_auth_methods_supported"`
}

func unavailable(t *store.Trust, cause any) error {
	return errdefs.ErrUnavailable.WithMessage(fmt.Sprintf("the manager cannot use the issuer %s: %v", t.Issuer, cause))
}

func discover(ctx context.Context, t *store.Trust, c *connection) (*issuer, error) {
	p, err := oidc.NewProvider(oidc.ClientContext(ctx, &http.Client{Transport: c}), t.Issuer)
	if err != nil {
		return nil, unavailable(t, err)
	}
	i := &issuer{Provider: p, conn: c, trust: t}
	return i, p.Claims(i)
}

// Check returns an error if the issuer of a new trust does not answer as one. A default issuer is not asked, since it cannot be mistyped.
func Check(ctx context.Context, t *store.Trust) (err error) {
	if t.Issuer != forges[t.Type].issuer {
		_, err = discover(ctx, t, newConnection(t))
	}
	return err
}

func (s *Issuers) find(ctx context.Context, trusts []*store.Trust, address string, forPeople bool) (*issuer, error) {
	for _, t := range trusts {
		if t.Issuer == address && (!forPeople || t.Type == report.TrustOIDC) {
			c, _ := s.connections.LoadOrStore([2]string{t.Issuer, t.CA}, newConnection(t))
			return discover(ctx, t, c.(*connection))
		}
	}
	return nil, refusal(`the cluster does not trust the issuer %.200q. An admin adds it with "meshctl access trust"`, address)
}

// post sends a form as the trust's client. The package oauth2 cannot poll only once, and starts a device flow without the secret.
func (i *issuer) post(ctx context.Context, endpoint string, form url.Values, out any) error {
	if !i.conn.posts.Allow() {
		return unavailable(i.trust, "too many logins; try again in a moment")
	}
	id, secret := i.trust.ClientID, i.trust.ClientSecret
	form.Set("client_id", id)
	if secret != "" && len(i.Methods) > 0 && !slices.Contains(i.Methods, "client_secret_basic") {
		form.Set("client_secret", secret)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, endpoint, strings.NewReader(form.Encode()))
	if err != nil {
		return unavailable(i.trust, err)
	}
	r.Header = http.Header{"Content-Type": {"application/x-www-form-urlencoded"}, "Accept": {"application/json"}}
	if secret != "" && !form.Has("client_secret") {
		r.SetBasicAuth(url.QueryEscape(id), url.QueryEscape(secret))
	}
	body, err := i.conn.send(r)
	var failure struct{ Error string }
	switch err = cmp.Or(err, json.Unmarshal(body, &failure), json.Unmarshal(body, out)); {
	case failure.Error == "authorization_pending", failure.Error == "slow_down":
		return Pending(failure.Error)
	case failure.Error != "":
		return refusal("the issuer has refused the login: %.100q", failure.Error)
	case err != nil:
		return unavailable(i.trust, err)
	}
	return nil
}

// scopes returns those that the issuer's trusts need. Some issuers refuse a scope that they do not know.
func (i *issuer) scopes(trusts []*store.Trust) []string {
	all := []string{oidc.ScopeOpenID}
	for _, t := range trusts {
		if t.Issuer != i.trust.Issuer {
			continue
		}
		all = append(all, t.Scopes...)
		for _, scope := range i.Scopes {
			if scope == "email" || scope == "profile" || scope == "groups" && t.Claims[scope] != nil {
				all = append(all, scope)
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// Start begins the login of a person.
func (s *Issuers) Start(ctx context.Context, trusts []*store.Trust, req report.StartLogin) (report.StartedLogin, error) {
	out := report.StartedLogin{Login: report.Login{Issuer: req.Issuer, RedirectURL: req.RedirectURL}}
	i, err := s.find(ctx, trusts, req.Issuer, true)
	if err != nil {
		return out, err
	}
	config := oauth2.Config{ClientID: i.trust.ClientID, Endpoint: i.Endpoint(), RedirectURL: req.RedirectURL, Scopes: i.scopes(trusts)}
	if req.RedirectURL != "" {
		out.State, out.Login.Verifier = rand.Text(), oauth2.GenerateVerifier()
		out.URL = config.AuthCodeURL(out.State, oauth2.S256ChallengeOption(out.Login.Verifier), oidc.Nonce(hash(out.Login.Verifier)))
	} else if endpoint := config.Endpoint.DeviceAuthURL; endpoint != "" {
		var d oauth2.DeviceAuthResponse
		err = i.post(ctx, endpoint, url.Values{"scope": {strings.Join(config.Scopes, " ")}}, &d)
		out.URL, out.UserCode, out.Login.DeviceCode = cmp.Or(d.VerificationURIComplete, d.VerificationURI), d.UserCode, d.DeviceCode
		out.Interval = time.Duration(cmp.Or(d.Interval, 5)) * time.Second
	}
	if err == nil && !secure(out.URL) {
		err = errdefs.ErrInvalidArgument.WithMessage("the issuer does not offer this way to log in")
	}
	return out, err
}

// redeem returns the ID token for a code.
func (s *Issuers) redeem(ctx context.Context, trusts []*store.Trust, req report.Login) (string, error) {
	form := url.Values{"grant_type": {"authorization_code"}, "code": {req.Code}, "code_verifier": {req.Verifier}, "redirect_uri": {req.RedirectURL}}
	if req.DeviceCode != "" {
		form = url.Values{"grant_type": {"urn:ietf:params:oauth:grant-type:device_code"}, "device_code": {req.DeviceCode}}
	} else if req.Code == "" || req.Verifier == "" {
		return "", refusal("a login needs an ID token, or a code with its verifier")
	}
	i, err := s.find(ctx, trusts, req.Issuer, true)
	if err != nil {
		return "", err
	}
	var out struct {
		Token string `json:"id_token"`
	}
	err = i.post(ctx, i.Endpoint().TokenURL, form, &out)
	return out.Token, err
}

// Verify returns the token of a login if a trusted issuer has signed it and it has not expired. Match checks the audience.
func (s *Issuers) Verify(ctx context.Context, trusts []*store.Trust, req report.Login) (_ *Token, err error) {
	if req.IDToken == "" {
		if req.IDToken, err = s.redeem(ctx, trusts, req); err != nil {
			return nil, err
		}
	}
	t, err := parse(req.IDToken)
	if err != nil {
		return nil, err
	}
	i, err := s.find(ctx, trusts, cmp.Or(req.Issuer, t.Issuer), false)
	if err != nil {
		return nil, err
	}
	verified, err := i.Verifier(&oidc.Config{SkipClientIDCheck: true}).Verify(ctx, req.IDToken)
	if err != nil {
		return nil, refusal("the ID token cannot be verified: %.300v", err)
	}
	// The nonce ties a code to its login even if the issuer ignores PKCE.
	if req.Code != "" && verified.Nonce != hash(req.Verifier) {
		return nil, refusal("the code belongs to another login")
	}
	t.Issuer, t.Expires = i.trust.Issuer, verified.Expiry
	return t, nil
}
