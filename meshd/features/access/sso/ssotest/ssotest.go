// Package ssotest provides an OpenID Connect issuer for tests, which accepts every login. It also imitates the issuers of GitHub Actions
// and GitLab CI.
package ssotest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/coreos/go-oidc/v3/oidc/oidctest"
	"golang.org/x/oauth2"
)

// Claims are those of an ID token.
type Claims = map[string]any

// GitHub returns the claims for a push to the branch main of acme/shop.
func GitHub() Claims {
	return Claims{"repository": "acme/shop", "repository_id": "71", "repository_owner_id": "7", "ref": "refs/heads/main", "ref_type": "branch", "event_name": "push", "actor": "ada"}
}

// GitLab returns the claims for a push to the branch main of acme/shop.
func GitLab() Claims {
	return Claims{"project_path": "acme/shop", "project_id": "71", "namespace_id": "7", "ref": "main", "ref_type": "branch", "ref_protected": "true", "user_login": "ada"}
}

// Issuer serves the code flow and the device flow. URL+"/github" is a value for ACTIONS_ID_TOKEN_REQUEST_URL, and
// URL+"/gitlab?audience=ID" returns a bare token. Further parameters of these two replace claims.
type Issuer struct {
	URL string
	// Secret is what clients must send.
	Secret string
	// Person is who logs in. The default is ada@example.com in the group developers.
	Person Claims
	// Info is the response of UserInfo. Without it, that fails.
	Info     Claims
	Requests atomic.Int64

	key   *ecdsa.PrivateKey
	mu    sync.Mutex
	codes map[string]url.Values
}

// New returns an issuer that the caller serves at a URL.
func New(address string) *Issuer {
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader) // it cannot fail
	return &Issuer{URL: address, key: key, codes: map[string]url.Values{}, Person: Claims{"email": "ada@example.com", "email_verified": true, "groups": []string{"developers"}}}
}

// Start serves an issuer on loopback until the test ends.
func Start(t testing.TB) *Issuer {
	i := New("")
	server := httptest.NewServer(i)
	t.Cleanup(server.Close)
	i.URL = server.URL
	return i
}

// Token returns a new ID token. Later claims replace earlier ones.
func (i *Issuer) Token(audience string, claims ...Claims) string {
	all := Claims{"iss": i.URL, "aud": audience, "sub": "1", "jti": rand.Text(), "exp": time.Now().Add(5 * time.Minute).Unix()}
	for _, c := range claims {
		maps.Copy(all, c)
	}
	payload, _ := json.Marshal(all)
	return oidctest.SignIDToken(i.key, "key", oidc.ES256, string(payload))
}

// ServeHTTP implements http.Handler.
func (i *Issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	i.Requests.Add(1)
	i.mu.Lock()
	defer i.mu.Unlock()
	reply := func(c Claims) {
		if c["error"] != nil {
			w.WriteHeader(http.StatusBadRequest)
		}
		_ = json.NewEncoder(w).Encode(c)
	}
	if _, secret, _ := r.BasicAuth(); r.ParseForm() != nil || r.Method == http.MethodPost && secret != url.QueryEscape(i.Secret) {
		reply(Claims{"error": "invalid_client"})
		return
	}
	code, given := rand.Text(), Claims{}
	for name := range r.Form {
		given[name] = r.FormValue(name)
	}
	switch r.URL.Path {
	case "/.well-known/openid-configuration":
		reply(Claims{
			"issuer": i.URL, "jwks_uri": i.URL + "/keys", "authorization_endpoint": i.URL + "/auth", "token_endpoint": i.URL + "/token",
			"device_authorization_endpoint": i.URL + "/device", "id_token_signing_alg_values_supported": []string{oidc.ES256},
			"scopes_supported": []string{"openid", "email", "groups"}, "userinfo_endpoint": i.URL + "/userinfo",
		})
	case "/userinfo":
		if i.Info == nil {
			w.WriteHeader(http.StatusBadGateway)
		}
		reply(i.Info)
	case "/github":
		reply(Claims{"value": i.Token(r.FormValue("audience"), GitHub(), given)})
	case "/gitlab":
		_, _ = io.WriteString(w, i.Token(r.FormValue("audience"), GitLab(), given))
	case "/auth":
		i.codes[code] = r.Form
		http.Redirect(w, r, r.FormValue("redirect_uri")+"?"+url.Values{"code": {code}, "state": r.Form["state"]}.Encode(), http.StatusFound)
	case "/device":
		i.codes[code] = url.Values{"pending": nil, "client_id": r.Form["client_id"]}
		reply(Claims{"device_code": code, "user_code": "1234-5678", "verification_uri": i.URL + "/confirm", "interval": 1, "expires_in": 600})
	case "/confirm":
		for _, form := range i.codes {
			form.Del("pending")
		}
	case "/token":
		reply(i.redeem(r.Form))
	default:
		(&oidctest.Server{PublicKeys: []oidctest.PublicKey{{PublicKey: i.key.Public(), KeyID: "key", Algorithm: oidc.ES256}}}).ServeHTTP(w, r)
	}
}

func (i *Issuer) redeem(form url.Values) Claims {
	code := form.Get("code") + form.Get("device_code")
	start := i.codes[code]
	if start.Has("pending") {
		return Claims{"error": "authorization_pending"}
	}
	delete(i.codes, code)
	if start == nil || start.Get("redirect_uri") != form.Get("redirect_uri") ||
		form.Has("code") && start.Get("code_challenge") != oauth2.S256ChallengeFromVerifier(form.Get("code_verifier")) {
		return Claims{"error": "invalid_grant"}
	}
	return Claims{"access_token": code, "id_token": i.Token(start.Get("client_id"), Claims{"nonce": start.Get("nonce")}, i.Person)}
}
