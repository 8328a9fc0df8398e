package access_test

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
	"github.com/meshd/meshd/meshd/features/access/sso/ssotest"
	"github.com/meshd/meshd/orchestrator/store"
)

type (
	claims = ssotest.Claims
	rules  = map[string][]string
)

// signOn is a cluster with an issuer.
type signOn struct {
	*ssotest.Issuer
	admin, stranger *apitest.Rig
	cluster         string
}

func newSignOn(t *testing.T) signOn {
	r := apitest.New(t)
	s := signOn{Issuer: ssotest.Start(t), admin: r, stranger: r.As(access.User{})}
	s.cluster = apitest.Decode[accessapi.Issuers](s.stranger.Do("GET", accessapi.ListIssuers.Path, nil).Want(200, "")).Cluster
	return s
}

func (s signOn) trust(name, kind string, r rules, change ...func(*accessapi.AddTrust)) apitest.Response {
	req := accessapi.AddTrust{Name: name, Type: kind, Issuer: s.URL, Claims: r, Role: "deployer", Stacks: []string{"shop"}}
	if kind == accessapi.TrustOIDC {
		req.ClientID = "meshd"
	}
	for _, f := range change {
		f(&req)
	}
	return s.admin.Do("POST", accessapi.CreateTrust.Path, req)
}

func (s signOn) login(token string) apitest.Response {
	return s.stranger.Do("POST", accessapi.FinishLogin.Path, accessapi.Login{IDToken: token})
}

// browse logs the issuer's person in with the code flow.
func (s signOn) browse(trust string) apitest.Response {
	res := s.stranger.Do("POST", accessapi.BeginLogin.Path, accessapi.StartLogin{Issuer: s.URL, RedirectURL: s.URL + "/back"})
	started := apitest.Decode[accessapi.StartedLogin](res.Want(200, "groups"))
	back := must(http.Get(started.URL))
	back.Body.Close()
	started.Login.Code, started.Login.Trust = back.Request.FormValue("code"), trust
	return s.stranger.Do("POST", accessapi.FinishLogin.Path, started.Login)
}

var mainOfShop = rules{"repository": {"Acme/Shop"}, "ref": {"refs/heads/main"}, "ref_type": {"branch"}}

func TestJobsOfGitHub(t *testing.T) {
	s := newSignOn(t)
	s.trust("ci", "github", mainOfShop).Want(201, s.cluster)
	s.trust("tags", "github", rules{"repository": {"acme/shop"}, "ref": {"refs/tags/v*"}, "ref_type": {"tag"}}).Want(201, "")
	job := func(c ...claims) string { return s.Token(s.cluster, append([]claims{ssotest.GitHub()}, c...)...) }
	s.login(job(claims{"repository_id": nil})).Want(401, "repository_id")
	in := apitest.Decode[accessapi.LoggedIn](s.login(job(claims{"jti": "first"})).Want(200, `"ci:ada"`))
	if left := time.Until(in.Expires); left > 30*time.Minute {
		t.Errorf("the credential lasts %v, want 30m", left)
	}
	s.stranger.Do("GET", accessapi.Self.Path, nil, "Authorization", "Bearer "+in.Token).Want(200, `"Role":"deployer","Stacks":["shop"]`)
	s.admin.Do("GET", accessapi.List.Path, nil).Want(200, "repository_id=71 repository_owner_id=7")
	for name, value := range map[string]string{
		"aud": "other", "repository": "acme/blog", "repository_id": "72", "repository_owner_id": "8", "ref": "refs/heads/main2", "event_name": "pull_request_target",
	} {
		if res := s.login(job(claims{name: value})).Want(401, fmt.Sprintf("%s=%q", name, value)); strings.Contains(string(res.Body), "hop") {
			t.Errorf("the refusal tells a rule: %s", res.Body)
		}
	}
	s.login(job(claims{"repository": "a/b", "event_name": "issues", "ref": "x"})).Want(401, `repository="a/b"`)
	tag := claims{"ref": "refs/tags/v1", "ref_type": "tag"}
	s.login(job(tag, claims{"repository_id": "72"})).Want(401, "repository_id")
	s.login(job(tag)).Want(200, "tags:ada")
	s.login(job(claims{"exp": 1})).Want(401, "expired")

	s.admin.Do("DELETE", accessapi.Remove.Path+"?name=ci", nil).Want(200, "")
	s.login(job()).Want(401, "no trust")
	s.trust("ci", "github", mainOfShop).Want(201, "")
	s.stranger.Do("GET", accessapi.Self.Path, nil, "Authorization", "Bearer "+in.Token).Want(401, "removed")
	s.login(job(claims{"jti": "first"})).Want(401, "already used")
}

// A signature can also be written as a JSON object, whose other fields it does not cover.
func TestOnlySignedClaimsCount(t *testing.T) {
	s := newSignOn(t)
	s.trust("ci", "github", mainOfShop).Want(201, "")
	signed := strings.Split(s.Token("other", ssotest.GitHub(), claims{"repository": "other/blog"}), ".")
	unsigned := strings.Split(s.Token(s.cluster, ssotest.GitHub()), ".")[1]
	s.login(fmt.Sprintf(`{"note":".%s.","protected":%q,"payload":%q,"signature":%q}`, unsigned, signed[0], signed[1], signed[2])).Want(401, "")
}

func TestOwnGitLab(t *testing.T) {
	s := newSignOn(t)
	server := httptest.NewTLSServer(s.Issuer)
	defer server.Close()
	s.URL = server.URL
	r := rules{"project_path": {"acme/shop"}, "ref": {"main"}, "ref_type": {"branch"}}
	s.trust("ci", "gitlab", r).Want(400, "certificate")
	s.trust("ci", "gitlab", r, func(a *accessapi.AddTrust) {
		a.CA = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	}).Want(201, "")
	s.login(s.Token(s.cluster, ssotest.GitLab())).Want(200, "ci:ada")
	for name, value := range map[string]string{"project_id": "72", "ref_type": "tag", "ref_protected": "false"} {
		s.login(s.Token(s.cluster, ssotest.GitLab(), claims{name: value})).Want(401, name)
	}
}

func TestTokenWorksOnceOnAllManagers(t *testing.T) {
	s := newSignOn(t)
	s.trust("ci", "github", mainOfShop).Want(201, "")
	req := accessapi.Login{IDToken: s.Token(s.cluster, ssotest.GitHub())}
	var accepted atomic.Int32
	var all sync.WaitGroup
	for range 5 {
		manager := apitest.New(t, func(c *api.Config) { c.Node = s.admin.Node })
		all.Go(func() {
			if manager.Do("POST", accessapi.FinishLogin.Path, req).Status == 200 {
				accepted.Add(1)
			}
		})
	}
	if all.Wait(); accepted.Load() != 1 {
		t.Errorf("%d managers accepted the token, want 1", accepted.Load())
	}
}

func TestPeopleLogIn(t *testing.T) {
	s := newSignOn(t)
	s.Secret = "new secret"
	s.trust("all", "oidc", rules{"email": {"*@example.com"}},
		func(a *accessapi.AddTrust) { a.Role, a.ClientSecret = "viewer", "old" }).Want(201, "")
	s.login(s.Token("meshd", s.Person, claims{"email_verified": false})).Want(401, `email_verified="false"`)
	s.login(s.Token("meshd", s.Person, claims{"email": "ada@example.com.example"})).Want(401, "email=")
	s.login(s.Token("", s.Person, claims{"aud": []string{"meshd", "wiki"}, "azp": "wiki"})).Want(401, "aud")
	s.trust("dev", "oidc", rules{"groups": {"developers"}},
		func(a *accessapi.AddTrust) { a.ClientID, a.ClientSecret = "", s.Secret }).Want(201, "")
	browse := s.browse
	browse("").Want(200, `"Name":"ada@example.com","Role":"deployer"`).Want(200, `"Others":["all"]`)
	browse("all").Want(200, "viewer")
	browse("admins").Want(400, "--trust")
	if list := s.admin.Do("GET", accessapi.List.Path, nil).Body; strings.Contains(string(list), "secret") {
		t.Errorf("the list has the secret: %s", list)
	}
	withoutID := claims{"jti": nil, "exp": time.Now().Unix() + 600}
	s.login(s.Token("meshd", s.Person, withoutID)).Want(200, "")
	s.login(s.Token("meshd", s.Person, withoutID)).Want(401, "already used")
	s.Person["nonce"] = "other"
	browse("").Want(401, "another login")
}

// The logins follow each other faster than the issuer's settings leave the cache, so they also show that UserInfo is not in it.
func TestUserInfo(t *testing.T) {
	s := newSignOn(t)
	s.trust("dev", "oidc", rules{"groups": {"developers"}}).Want(201, "")
	s.trust("all", "oidc", rules{"email": {"*@example.com"}}, func(a *accessapi.AddTrust) { a.Role = "viewer" }).Want(201, "")
	const ada, eve = "ada@example.com", "eve@example.org"
	for _, c := range []struct {
		token, info claims
		status      int
		want        string
	}{
		{nil, claims{"sub": "1", "groups": "developers"}, 200, "deployer"},
		{nil, claims{"sub": "1", "groups": "guests"}, 401, `no address and the groups ["guests"]`},
		{nil, claims{"sub": "2", "groups": "developers"}, 401, "another account"},
		{nil, nil, 401, "status 502"},
		{claims{"groups": "developers"}, nil, 200, "deployer"},
		{claims{"groups": "guests"}, claims{"sub": "1", "groups": "developers"}, 401, "guests"},
		{claims{"email": ada}, claims{"sub": "1", "email": ada, "email_verified": true}, 200, "viewer"},
		{claims{"email": ada}, claims{"sub": "1", "email": eve, "email_verified": true}, 401, "not verified"},
		{claims{"email_verified": true}, claims{"sub": "1", "email": ada}, 401, "not verified"},
		{claims{"email": ada, "email_verified": false}, claims{"sub": "1", "email": ada, "email_verified": true}, 401, "not verified"},
	} {
		s.Person, s.Info = c.token, c.info
		s.browse("").Want(c.status, c.want)
	}
}

func TestInvalidTrusts(t *testing.T) {
	s := newSignOn(t)
	for _, r := range []rules{nil, {"groups": {"a", "*"}}, {"email_verified": {"true"}}} {
		s.trust("x", "oidc", r).Want(400, "every account")
	}
	s.trust("x", "oidc", rules{"email": {"*example.com"}}).Want(400, "*@example.com")
	s.trust("x", "github", rules{"repository": {"acme/*"}}).Want(400, "--repository")
	s.trust("x", "github", rules{"repository": {"acme/shop"}}).Want(400, "--branch")
	group := rules{"groups": {"a"}}
	s.trust("dev", "oidc", group).Want(201, "")
	s.trust("dev", "oidc", group).Want(409, "taken")
	for want, change := range map[string]func(*accessapi.AddTrust){
		"--issuer":   func(a *accessapi.AddTrust) { a.Issuer = "127.0.0.1" },
		"404":        func(a *accessapi.AddTrust) { a.Issuer += "/typo" },
		"one client": func(a *accessapi.AddTrust) { a.ClientID = "other" },
		"--lifetime": func(a *accessapi.AddTrust) { a.Lifetime = -1 },
		"no role":    func(a *accessapi.AddTrust) { a.Role = "" },
	} {
		s.trust("x", "oidc", group, change).Want(400, want)
	}
	s.stranger.Do("POST", accessapi.CreateTrust.Path, "{}").Want(401, "")
}

func TestLoginsAreBounded(t *testing.T) {
	s, unknown := newSignOn(t), ssotest.Start(t)
	s.trust("ci", "github", mainOfShop).Want(201, "")
	s.login(unknown.Token(s.cluster)).Want(401, "does not trust")
	s.stranger.Do("POST", accessapi.BeginLogin.Path, accessapi.StartLogin{Issuer: unknown.URL}).Want(401, "does not trust")
	s.login(strings.Repeat("a", 70<<10)).Want(413, "")
	s.admin.Change(func(tx *store.Tx) error {
		for i := range 300 {
			tx.Create(&store.Login{ID: fmt.Sprint(i), TrustID: tx.TrustByName("ci").ID, User: "1"})
		}
		return nil
	})
	s.login(s.Token(s.cluster, ssotest.GitHub())).Want(429, "too many logins")
	s.login(s.Token(s.cluster, ssotest.GitHub(), claims{"sub": "2"})).Want(200, "")
	wrongKey := unknown.Token(s.cluster, ssotest.GitHub(), claims{"iss": s.URL})
	s.login(wrongKey).Want(401, "signature")
	for i := 0; s.login(wrongKey).Status != 429; i++ {
		if i > 1000 {
			t.Fatal("attempts are not limited")
		}
	}
	if a, b := s.Requests.Load(), unknown.Requests.Load(); a > 20 || b > 0 {
		t.Errorf("the trusted issuer got %d requests and the other %d, want a few and none", a, b)
	}
}
