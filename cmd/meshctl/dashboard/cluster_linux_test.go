package dashboard

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/access"
	server "github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
	"github.com/meshd/meshd/meshd/features/access/sso/ssotest"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/test/support/eventually"
)

// serveTeam starts a team's dashboard for the real API.
func serveTeam(t *testing.T, r *apitest.Rig) (*Server, string) {
	return (&api{socket: r.Socket}).serve(t, func(c *Config) { c.Users = team(t) })
}

func TestTheManagerChecksRoles(t *testing.T) {
	log, err := os.Create(t.TempDir() + "/audit")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { log.Close() })
	r := apitest.New(t, func(c *server.Config) { c.Audit = log })
	_, address := serveTeam(t, r)
	ann, vic, dan := loggedIn(t, address, "ann"), loggedIn(t, address, "vic"), loggedIn(t, address, "dan")
	for _, path := range []string{"services", "v1.52/tasks", "nodes//", "info", "mesh/volumes", "mesh/net/check", "mesh/volume-operations"} {
		vic.want("GET /api/"+path, "", 200, "")
	}
	for _, path := range []string{"swarm", "services/%2e%2e/swarm", "mesh/backup", "mesh/doctor", "mesh/volumes?size=1", "%252e%252e/%252e%252e/swarm"} {
		vic.want("GET /api/"+path, "", 403, "vic is viewer")
	}
	vic.want("GET /api/mesh/access/self", "", 200, `"vic"`, report.UserHeader, `{"Name":"ann","Role":"admin"}`)
	ann.want("GET /api/swarm", "", 200, "JoinTokens")
	ann.want("POST /api/v1.52/mesh/volumes/data/export/", "", 403, "does not export")
	eventually.True(t, "dan is registered", func() bool { status, _ := dan.call("GET", "/api/services", ""); return status == 200 })
	const secret = `{"Name":"shop_key","Data":"eA==","Labels":{"com.docker.stack.namespace":"shop"}}`
	vic.want("POST /api/secrets/create", secret, 403, "needs the role deployer")
	dan.want("POST /api/secrets/create", strings.ReplaceAll(secret, "shop", "blog"), 403, "dan is deployer of shop")
	dan.want("POST /api/secrets/create", secret, 201, "")
	eventually.True(t, "the audit log names ann and dan", func() bool {
		text, _ := os.ReadFile(log.Name())
		return strings.Contains(string(text), `"name":"ann","role":"admin"`) && strings.Contains(string(text), `"name":"dan","role":"deployer"`)
	})
}

func TestOnlyAdminsDeclareUsers(t *testing.T) {
	r := apitest.New(t)
	r.As(access.User{Name: "dan", Role: access.Deployer}).Do("GET", "/swarm", nil, report.UserHeader, `{"Name":"ann","Role":"admin"}`).Want(403, "acting as")
	for _, header := range []string{"", "ann", "null", `{"Name":"ann"}`, `{"Role":"admin"}`, `{"Name":"ann","Role":"admin","Stacks":["shop"]}`} {
		r.Do("GET", "/swarm", nil, report.UserHeader, header).Want(400, "")
	}
	r.Do("GET", report.AsUserPath+"/swarm", nil).Want(404, "")
	r.Do("GET", "/services", nil, report.UserHeader, `{"Name":"dan","Role":"deployer","Stacks":["shop"]}`).Want(503, "yet to register")
}

func TestViewersNeedNoLeader(t *testing.T) {
	r := apitest.New(t)
	r.Control.BarrierErr = errors.New("no quorum")
	_, address := serveTeam(t, r)
	res := loggedIn(t, address, "vic").send("GET", "/api/mesh/dashboard/live", "")
	defer res.Body.Close()
	if res.StatusCode != 200 {
		t.Errorf("the feed has status %d", res.StatusCode)
	}
}

func TestTheClusterListsAndRemovesUsers(t *testing.T) {
	r := apitest.New(t)
	s, address := serveTeam(t, r)
	lists := func(names ...string) {
		eventually.True(t, "the cluster lists "+strings.Join(names, ", "), func() bool {
			all := apitest.Decode[[]report.Credential](r.Do("GET", accessapi.List.Path, nil))
			return slices.EqualFunc(all, names, func(c report.Credential, name string) bool { return c.Name == name })
		})
	}
	lists("ann", "dan", "vic")
	vic := loggedIn(t, address, "vic")
	stream := vic.send("GET", "/api/mesh/dashboard/live", "")
	defer stream.Body.Close()
	r.Do("DELETE", accessapi.Remove.Path+"?name=vic", nil).Want(200, "")
	io.Copy(io.Discard, stream.Body) // it ends
	vic.want("GET /api/services", "", 401, "was removed")
	vic.want("GET /session", "", 401, "")
	s.Users.remove("dan")
	lists("ann")
	vic.want("POST /session", `{"user":"vic","password":"`+password+`"}`, 403, "was removed")
	if err := os.Rename(team(t).path, s.Users.path); err != nil { // sets all passwords again
		t.Fatal(err)
	}
	lists("ann", "dan", "vic")
	loggedIn(t, address, "vic").want("GET /api/services", "", 200, "")
}

func TestSingleSignOn(t *testing.T) {
	r, issuer := apitest.New(t), ssotest.Start(t)
	r.Do("POST", accessapi.CreateTrust.Path, accessapi.AddTrust{
		Name: "staff", Type: accessapi.TrustOIDC, Issuer: issuer.URL, ClientID: "meshd",
		Claims: map[string][]string{"groups": {"developers"}}, Role: "operator", Stacks: []string{"shop"},
	}).Want(http.StatusCreated, "")
	_, address := serveTeam(t, r)
	visit := func(b *browser) url.Values {
		var started struct{ URL string }
		json.Unmarshal([]byte(b.want("POST /session", `{"issuer":"`+issuer.URL+`"}`, 200, "code_challenge")), &started)
		res := newBrowser(t, started.URL).send("GET", "", "")
		res.Body.Close()
		back, _ := url.ParseQuery(strings.TrimPrefix(res.Header.Get("Location"), address+"/?"))
		return back
	}
	finish := func(b *browser, query string, status int, text string) {
		t.Helper()
		b.want("POST /session", `{"response":"`+query+`"}`, status, text)
	}
	ada, other := newBrowser(t, address), newBrowser(t, address)
	ada.want("GET /session", "", 401, issuer.URL)
	back := visit(ada).Encode()
	finish(other, back, 403, "sign in again")
	finish(other, visit(other).Encode()+"&error=access_denied", 403, "access_denied")
	finish(other, "code="+visit(other).Get("code")+"&state="+visit(other).Get("state"), 403, "invalid_grant")
	finish(ada, back+"&iss=another", 403, "sign in again")
	finish(ada, back, 200, `"role":"operator","stacks":["shop"]`)
	ada.want("GET /api/swarm", "", 403, "ada@example.com")
	r.Do("DELETE", accessapi.Remove.Path+"?name=staff", nil).Want(200, "")
	ada.want("GET /session", "", 401, "")
}
