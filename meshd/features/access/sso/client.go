package sso

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"
)

// Pending is the error of a device flow that still waits for the person.
type Pending string

// Error implements error.
func (p Pending) Error() string { return string(p) }

var methods = map[oauth2.AuthStyle]string{oauth2.AuthStyleInHeader: "client_secret_basic", oauth2.AuthStyleInParams: "client_secret_post"}

// asClient sends a request with the client's secret in one way, and in the next if the issuer refuses the client. An issuer may list both
// ways, and allow each client only one. The package oauth2 would also repeat a pending poll, and then report the wrong error.
func (i *issuer) asClient(send func(oauth2.AuthStyle) error, styles ...oauth2.AuthStyle) error {
	unlisted := func(s oauth2.AuthStyle) bool { return !slices.Contains(i.Methods, methods[s]) }
	if i.trust.ClientSecret == "" {
		styles = []oauth2.AuthStyle{oauth2.AuthStyleInParams}
	} else if listed := slices.DeleteFunc(slices.Clone(styles), unlisted); len(listed) > 0 {
		styles = listed
	}
	var reasons []string
	for _, style := range styles {
		err := send(style)
		failure, ok := errors.AsType[*oauth2.RetrieveError](err)
		switch {
		case err == nil:
			return nil
		case !ok:
			return unavailable(i.trust, err)
		case failure.ErrorCode == "" && failure.Response.StatusCode/100 != 4:
			return unavailable(i.trust, fmt.Sprint("status ", failure.Response.StatusCode))
		}
		reason := strings.TrimSuffix(fmt.Sprintf("%.100s: %.500s", failure.ErrorCode, failure.ErrorDescription), ": ")
		switch failure.ErrorCode {
		case "authorization_pending", "slow_down":
			return Pending(failure.ErrorCode)
		case "":
			reasons = append(reasons, fmt.Sprint("status ", failure.Response.StatusCode))
		case "invalid_client", "unauthorized_client", "invalid_request":
			reasons = append(reasons, reason)
		default:
			return refusal("the issuer has refused the login: %q", reason)
		}
	}
	return refusal("the issuer has refused the login: %q", strings.Join(slices.Compact(reasons), "; "))
}

// startDevice tries the form first, because Dex ignores a secret in the header here, and fails only after the person has logged in.
func (i *issuer) startDevice(ctx context.Context, c oauth2.Config, with ...oauth2.AuthCodeOption) (d *oauth2.DeviceAuthResponse, _ error) {
	err := i.asClient(func(style oauth2.AuthStyle) (err error) {
		transport, options := http.RoundTripper(i.conn), with
		if secret := i.trust.ClientSecret; style == oauth2.AuthStyleInHeader { // DeviceAuth itself sends no secret
			login := base64.StdEncoding.EncodeToString([]byte(url.QueryEscape(c.ClientID) + ":" + url.QueryEscape(secret)))
			transport = &oauth2.Transport{Base: i.conn, Source: oauth2.StaticTokenSource(&oauth2.Token{TokenType: "Basic", AccessToken: login})}
		} else if secret != "" {
			options = append(options, oauth2.SetAuthURLParam("client_secret", secret))
		}
		d, err = c.DeviceAuth(through(ctx, transport), options...)
		return err
	}, oauth2.AuthStyleInParams, oauth2.AuthStyleInHeader)
	if errors.As(err, new(Pending)) {
		err = unavailable(i.trust, "it asks for fewer logins; try again later")
	} else if err == nil && d == nil {
		err = unavailable(i.trust, "its response is empty")
	}
	return d, err
}

// grant asks for tokens. The package clientcredentials sends any grant, and unlike DeviceAccessToken it polls only once.
func (i *issuer) grant(ctx context.Context, form url.Values) (tokens *oauth2.Token, _ error) {
	c := clientcredentials.Config{ClientID: i.trust.ClientID, ClientSecret: i.trust.ClientSecret, TokenURL: i.Endpoint().TokenURL}
	err := i.asClient(func(style oauth2.AuthStyle) (err error) {
		c.AuthStyle, c.EndpointParams = style, form
		tokens, err = c.Token(through(ctx, i.conn))
		return err
	}, oauth2.AuthStyleInHeader, oauth2.AuthStyleInParams)
	return tokens, err
}

// userInfo returns the claims that the issuer has about a subject.
func (i *issuer) userInfo(ctx context.Context, tokens *oauth2.Token, subject string) (claims, error) {
	info, err := i.UserInfo(through(ctx, i.conn), oauth2.StaticTokenSource(tokens))
	if err != nil {
		return nil, err
	} else if info.Subject != subject {
		return nil, errors.New("it describes another account")
	}
	all := claims{}
	return all, info.Claims(&all)
}
