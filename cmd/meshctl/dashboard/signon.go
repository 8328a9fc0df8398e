package dashboard

import (
	"context"
	"net/http"
	"net/url"
	"strings"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
)

// signOnCookie ends the name of the cookie that ties a login at an issuer to the browser that has started it.
const signOnCookie = "-sign-on"

// issuers returns where people can log in, or nothing if the manager does not tell.
func (c Config) issuers(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	out, _ := accessapi.ListIssuers.Do(ctx, meshapi.New(c))
	return out.Issuers
}

// pageURL returns where issuers send the browser back to. The page then posts their response, so that the cookies can be strict.
func (s *Server) pageURL(r *http.Request) string {
	if s.External != nil {
		return strings.TrimSuffix(s.External.String(), "/") + "/"
	} else if r.TLS != nil {
		return "https://" + r.Host + "/"
	}
	return "http://" + r.Host + "/"
}

// startSignOn responds with the issuer's page for the login.
func (s *Server) startSignOn(w http.ResponseWriter, r *http.Request, issuer string) error {
	out, err := accessapi.BeginLogin.Call(r.Context(), meshapi.New(s), accessapi.StartLogin{Issuer: issuer, RedirectURL: s.pageURL(r)})
	if err != nil {
		return fault.New(http.StatusBadGateway, "%v", err)
	}
	s.setCookie(w, r, signOnCookie, url.Values{"state": {out.State}, "iss": {issuer}, "verifier": {out.Login.Verifier}}.Encode())
	wire.Reply(w, http.StatusOK, map[string]string{"url": out.URL})
	return nil
}

// finishSignOn takes the query with which the browser has come back. The manager redeems the code, and checks the nonce.
func (s *Server) finishSignOn(w http.ResponseWriter, r *http.Request, query string) error {
	started, _ := url.ParseQuery(s.cookie(r, signOnCookie)) // malformed parameters count as missing
	got, _ := url.ParseQuery(query)
	if got.Get("state") == "" || got.Get("state") != started.Get("state") || got.Has("iss") && got.Get("iss") != started.Get("iss") {
		return fault.New(http.StatusForbidden, "this is not the last login that this browser has started: sign in again")
	}
	s.setCookie(w, r, signOnCookie, "")
	if got.Has("error") {
		reason := strings.TrimSuffix(got.Get("error")+": "+got.Get("error_description"), ": ")
		return fault.New(http.StatusForbidden, "the issuer has refused the login: %.600s", reason)
	}
	login := accessapi.Login{Issuer: started.Get("iss"), Code: got.Get("code"), Verifier: started.Get("verifier"), RedirectURL: s.pageURL(r)}
	out, err := accessapi.FinishLogin.Call(r.Context(), meshapi.New(s), login)
	if err != nil {
		s.Log.Warn("login rejected", "address", s.address(r), "error", err)
		return fault.New(http.StatusForbidden, "%v", err)
	}
	return s.startSession(w, r, User{Name: out.Name, Role: access.Role(out.Role), Stacks: strings.Join(out.Stacks, ","), token: out.Token})
}
