package sso

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/meshd/meshd/meshd/features/access/accessapi"
	"github.com/meshd/meshd/orchestrator/store"
)

// Issuers contacts the issuers of trusts, and no others. The zero value is ready to use.
type Issuers struct {
	connections sync.Map // by URL and CA
}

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
	p, err := oidc.NewProvider(through(ctx, c), t.Issuer)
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

// find returns an issuer with the first trust in it. If there are types, the trust has the earliest of them that exists.
func (s *Issuers) find(ctx context.Context, trusts []*store.Trust, address string, types ...string) (*issuer, error) {
	trusts = slices.DeleteFunc(slices.Clone(trusts), func(t *store.Trust) bool {
		return t.Issuer != address || types != nil && !slices.Contains(types, t.Type)
	})
	if len(trusts) == 0 {
		return nil, refusal(`the cluster does not trust the issuer %.200q. An admin adds it with "meshctl access trust"`, address)
	}
	t := slices.MinFunc(trusts, func(a, b *store.Trust) int { return slices.Index(types, a.Type) - slices.Index(types, b.Type) })
	c, _ := s.connections.LoadOrStore([2]string{t.Issuer, t.CA}, newConnection(t))
	return discover(ctx, t, c.(*connection))
}

// client returns an issuer with the client for a person's login.
func (s *Issuers) client(ctx context.Context, trusts []*store.Trust, address string, device bool) (*issuer, error) {
	if device {
		return s.find(ctx, trusts, address, accessapi.TrustDevice, accessapi.TrustOIDC)
	}
	return s.find(ctx, trusts, address, accessapi.TrustOIDC, accessapi.TrustDevice)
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
func (s *Issuers) Start(ctx context.Context, trusts []*store.Trust, req accessapi.StartLogin) (accessapi.StartedLogin, error) {
	out := accessapi.StartedLogin{Login: accessapi.Login{Issuer: req.Issuer, RedirectURL: req.RedirectURL}}
	i, err := s.client(ctx, trusts, req.Issuer, req.RedirectURL == "")
	if err != nil {
		return out, err
	}
	config := oauth2.Config{ClientID: i.trust.ClientID, Endpoint: i.Endpoint(), RedirectURL: req.RedirectURL, Scopes: i.scopes(trusts)}
	if req.RedirectURL != "" {
		out.State, out.Login.Verifier = rand.Text(), oauth2.GenerateVerifier()
		out.URL = config.AuthCodeURL(out.State, oauth2.S256ChallengeOption(out.Login.Verifier), oidc.Nonce(hash(out.Login.Verifier)))
	} else if config.Endpoint.DeviceAuthURL != "" {
		var pkce []oauth2.AuthCodeOption
		if req.Issuer != google { // it documents no PKCE for devices, and refuses a verifier that it does not expect
			out.Login.Verifier = oauth2.GenerateVerifier()
			pkce = append(pkce, oauth2.S256ChallengeOption(out.Login.Verifier))
		}
		d, err := i.startDevice(ctx, config, pkce...)
		if err != nil {
			return out, err
		}
		out.URL, out.UserCode, out.Login.DeviceCode = cmp.Or(d.VerificationURIComplete, d.VerificationURI), d.UserCode, d.DeviceCode
		out.Interval = time.Duration(cmp.Or(d.Interval, 5)) * time.Second
	}
	if !secure(out.URL) {
		err = errdefs.ErrInvalidArgument.WithMessage("the issuer does not offer this way to log in")
	}
	return out, err
}

// redeem returns the tokens for a code.
func (s *Issuers) redeem(ctx context.Context, trusts []*store.Trust, req accessapi.Login) (*oauth2.Token, error) {
	form := url.Values{"grant_type": {"authorization_code"}, "code": {req.Code}, "redirect_uri": {req.RedirectURL}}
	if req.DeviceCode != "" {
		form = url.Values{"grant_type": {"urn:ietf:params:oauth:grant-type:device_code"}, "device_code": {req.DeviceCode}}
	} else if req.Code == "" || req.Verifier == "" {
		return nil, refusal("a login needs an ID token, or a code with its verifier")
	}
	if req.Verifier != "" {
		form.Set("code_verifier", req.Verifier)
	}
	i, err := s.client(ctx, trusts, req.Issuer, req.DeviceCode != "")
	if err != nil {
		return nil, err
	}
	return i.grant(ctx, form)
}

// Verify returns the token of a login if a trusted issuer has signed it and it has not expired. Match checks the audience.
func (s *Issuers) Verify(ctx context.Context, trusts []*store.Trust, req accessapi.Login) (_ *Token, err error) {
	var tokens *oauth2.Token
	if req.IDToken == "" {
		if tokens, err = s.redeem(ctx, trusts, req); err != nil {
			return nil, err
		}
		req.IDToken, _ = tokens.Extra("id_token").(string)
	}
	t, err := parse(req.IDToken)
	if err != nil {
		return nil, err
	}
	i, err := s.find(ctx, trusts, cmp.Or(req.Issuer, t.Issuer))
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
	// Without UserInfo, the token's own claims may still match a trust.
	if tokens != nil && i.UserInfoEndpoint() != "" && t.incomplete(trusts) {
		var info claims
		if info, t.infoError = i.userInfo(ctx, tokens, t.Subject); t.infoError == nil && info != nil {
			t.complete(info)
		}
	}
	return t, nil
}
