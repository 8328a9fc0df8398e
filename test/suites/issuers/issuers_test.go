package issuers

import (
	"crypto/md5"
	"fmt"
	"os"
	"regexp"
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/long"
)

const (
	google     = "https://accounts.google.com"
	secret     = "s3cret +/%:"
	public     = "--role operator --client-id meshd "
	withSecret = public + "--client-secret-file - "
	byGroup    = "--group developers"
	byAddress  = "--email *@example.com"

	// These match the results of logins.
	ada        = `ada@example.com\W+(Role\W+)?operator`
	adaByName  = `oidc-operator:ada\W+(Role\W+)?operator`
	notMember  = `^refused: .*"eve@example.org".*"/?guests" "/?sales".*meshctl access trust`
	unverified = `^refused: .*@example.com" \(not verified\).*--unverified-email`
	denied     = `^refused: .*User is not assigned to the client`
)

// people maps who logs in to the result.
type people = map[string]string

// setups follow the table in docs/access.md. make test-full runs the quick ones.
var setups = []struct {
	name, issuer string
	trusts       []string
	want         people
	quick        bool
}{
	{"Keycloak", "https://keycloak.test/realms/acme", []string{withSecret + "--group /developers"}, people{"ada": ada}, true},
	{"Keycloak without the slash", "https://keycloak.test/realms/acme", []string{withSecret + byGroup},
		people{"ada": `^refused: .*"/developers" "/staff"`}, false},
	{"Keycloak by address", "https://keycloak.test/realms/acme", []string{withSecret + byAddress},
		people{"ada": ada, "una": unverified, "eve": notMember}, false},
	{"Authelia", "https://authelia.test", []string{withSecret + byGroup}, people{"ada": ada, "eve": notMember}, true},
	{"Authelia by address", "https://authelia.test", []string{withSecret + byAddress}, people{"ada": ada, "una": unverified}, false},
	{"Authelia with client_secret_post", "https://authelia-post.test", []string{withSecret + byGroup}, people{"ada": ada}, false},
	{"Okta", "https://okta.test", []string{public + byGroup}, people{"ada": ada, "eve": notMember, "nobody": denied}, false},
	{"Okta with a secret", "https://okta-secret.test", []string{withSecret + byAddress}, people{"ada": ada, "una": unverified}, true},
	{"Entra", "https://entra.test/tenant/v2.0", []string{fmt.Sprintf("%s--group %x", public, md5.Sum([]byte("developers")))},
		people{"ada": ada, "eve": fmt.Sprintf(`^refused: .*"%x"`, md5.Sum([]byte("sales")))}, false},
	{"Entra by address", "https://entra.test/tenant/v2.0", []string{public + byAddress}, people{"ada": ada, "una": unverified}, false},
	{"Authentik", "https://authentik.test/application/o/meshd/", []string{withSecret + byGroup},
		people{"ada": adaByName, "eve": notMember}, false},
	{"Authentik by address", "https://authentik.test/application/o/meshd/", []string{withSecret + byAddress},
		people{"ada": unverified}, false},
	{"Pocket ID", "https://pocket-id.test", []string{withSecret + byGroup}, people{"ada": adaByName, "eve": notMember}, false},
	{"Pocket ID by address", "https://pocket-id.test", []string{withSecret + byAddress + " --unverified-email"},
		people{"ada": adaByName, "eve": `^refused: .*eve@example.org`}, false},
	{"Dex", "https://dex.test/dex", []string{withSecret + byGroup}, people{"ada": ada}, true},
	{"Google", google, []string{withSecret + byAddress, "--role operator --device --client-id tv --client-secret-file - " + byAddress},
		people{"ada": ada, "pat": `^refused: .*pat@example.com.*private account`}, true},
}

// logIn tries each way to log in, for each person.
func (c *cluster) logIn(t *testing.T, want people, except ...string) {
	flows := map[string]func(*testing.T, string) string{
		"dashboard": c.dashboard,
		"device":    func(t *testing.T, person string) string { return c.login(t, person, "--device") },
	}
	if long.Run() {
		flows["browser"] = func(t *testing.T, person string) string { return c.login(t, person, "--no-browser --callback-port 0") }
	}
	for _, name := range except {
		delete(flows, name)
	}
	for name, flow := range flows {
		for person, result := range want {
			t.Run(name+"/"+person, func(t *testing.T) {
				if got := flow(t, person); !regexp.MustCompile(result).MatchString(got) {
					t.Errorf("got %s\nwant %s", got, result)
				}
			})
		}
	}
}

func TestIssuers(t *testing.T) {
	ca := startIssuers(t)
	for _, s := range setups {
		t.Run(s.name, func(t *testing.T) {
			if !s.quick {
				long.Only(t)
			}
			t.Parallel()
			c := newCluster(t, s.issuer, ca)
			for _, options := range s.trusts {
				c.trust(t, options, secret)
			}
			c.logIn(t, s.want)
		})
	}
}

func TestWrongSecret(t *testing.T) {
	c := newCluster(t, "https://authelia.test", startIssuers(t))
	c.trust(t, withSecret+byGroup, "wrong")
	c.logIn(t, people{"ada": `^refused: .*invalid_client.*client authentication failed`})
}

func TestStoredTrustInGoogle(t *testing.T) {
	c := newCluster(t, google, startIssuers(t))
	c.trust(t, withSecret+"--email nobody@example.net", secret) // prints the fingerprint
	c.Create(&store.Trust{
		ID: "old", Name: "old", Type: "oidc", Issuer: google, CA: string(must(os.ReadFile(c.ca))), ClientID: "meshd", ClientSecret: secret,
		Claims: map[string][]string{"email": {"*@example.com"}}, Role: "operator", Lifetime: time.Hour,
	})
	c.logIn(t, people{"ada": ada, "pat": `^refused: .*private account`}, "device")
	if got := c.login(t, "ada", "--device"); !regexp.MustCompile(`Invalid client type.*--no-browser`).MatchString(got) {
		t.Errorf("the device flow with the browser's client ends with: %s", got)
	}
}
