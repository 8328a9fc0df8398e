package sso

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/features/access/accessapi"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/eventually"
)

var glewlwyd = flag.String("glewlwyd", "", "the directory in which Glewlwyd is unpacked")

// startGlewlwyd returns the URL of a new server's API.
func startGlewlwyd(t *testing.T) string {
	root, dir := *glewlwyd, t.TempDir()
	loaders, _ := filepath.Glob(root + "/usr/lib/*/ld-linux*")
	if root == "" {
		t.Skip("make test-long STEP=sso runs this test")
	}
	command := func(name string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), loaders[0], append([]string{"--library-path", filepath.Dir(loaders[0]), root + "/usr/bin/" + name}, args...)...)
		cmd.Dir, cmd.Stdout, cmd.Stderr = dir, t.Output(), t.Output()
		return cmd
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
	os.WriteFile(dir+"/conf", fmt.Appendf(nil, `port=%[1]d; bind_address="127.0.0.1"; external_url="http://127.0.0.1:%[1]d"; login_url="login.html"
		api_prefix="api"; log_mode="console"; log_level="DEBUG"; cookie_secure=0; hash_algorithm="SHA512"; database={type="sqlite3"; path="db"}
		user_module_path="%[2]s/user"; client_module_path="%[2]s/client"; user_auth_scheme_module_path="%[2]s/scheme"; plugin_module_path="%[2]s/plugin"
		`, l.Addr().(*net.TCPAddr).Port, root+"/usr/lib/glewlwyd"), 0o600)
	server := command("glewlwyd", "--config-file=conf")
	if err := errors.Join(command("sqlite3", "db", "PRAGMA synchronous=OFF", ".read '"+root+"/usr/share/dbconfig-common/data/glewlwyd/install/sqlite3'").Run(), server.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Wait() })
	eventually.Within(20*time.Second).True(t, "Glewlwyd listens", func() bool {
		c, err := net.Dial("tcp", l.Addr().String())
		return err == nil && c.Close() == nil
	})
	return "http://" + l.Addr().String() + "/api"
}

func TestGlewlwyd(t *testing.T) {
	const redirect = "http://127.0.0.1:8250/callback"
	api := startGlewlwyd(t)
	jar, _ := cookiejar.New(nil)
	browser := http.Client{Jar: jar, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	do := func(method, address, body string) url.Values {
		t.Helper()
		r, _ := http.NewRequest(method, address, strings.NewReader(body))
		r.Header.Set("Content-Type", "application/json")
		res, err := browser.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		if text, _ := io.ReadAll(res.Body); res.StatusCode >= 400 {
			t.Fatalf("%s: %s %s", address, res.Status, text)
		}
		next, _ := url.Parse(res.Header.Get("Location"))
		return next.Query()
	}
	key, _ := rsa.GenerateKey(rand.Reader, 2048)
	public, _ := x509.MarshalPKIXPublicKey(key.Public())
	do("POST", api+"/auth/", `{"username":"admin","password":"password"}`)
	do("POST", api+"/mod/plugin/", fmt.Sprintf(`{"module":"oidc","name":"oidc","parameters":{"iss":%q,"jwt-type":"rsa","jwt-key-size":"256","key":%q,"cert":%q,
		"jwks-show":true,"auth-type-code-enabled":true,"auth-type-device-enabled":true,"pkce-allowed":true,"pkce-required":true,"name-claim":"mandatory"}}`, api+"/oidc",
		pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}), pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public})))
	do("POST", api+"/client/", `{"client_id":"meshd","confidential":true,"client_secret":"secret","redirect_uri":["`+redirect+`"],
		"authorization_type":["code","device_authorization"],"token_endpoint_auth_method":["client_secret_basic"],"scope":[]}`)
	do("POST", api+"/user/", `{"username":"ada","name":"Ada","password":"password","scope":["openid","g_profile"]}`)
	do("POST", api+"/auth/", `{"username":"ada","password":"password"}`)
	do("PUT", api+"/auth/grant/meshd", `{"scope":"openid"}`)

	var issuers Issuers
	trusts := []*store.Trust{{
		Type: accessapi.TrustOIDC, Issuer: api + "/oidc", ClientID: "meshd", ClientSecret: "secret", Claims: map[string][]string{"name": {"Ada"}},
	}}
	for flow, back := range map[string]string{"code": redirect, "device": ""} {
		started, err := issuers.Start(t.Context(), trusts, accessapi.StartLogin{Issuer: api + "/oidc", RedirectURL: back})
		if err != nil {
			t.Fatalf("%s flow: %v", flow, err)
		}
		if flow == "device" {
			if _, err := issuers.Verify(t.Context(), trusts, started.Login); !errors.As(err, new(Pending)) {
				t.Fatalf("before the person has agreed: %v, want Pending", err)
			}
		}
		if answer := do("GET", started.URL+"&g_continue", ""); flow == "code" {
			started.Login.Code = answer.Get("code")
		}
		token, err := issuers.Verify(t.Context(), trusts, started.Login)
		if err == nil {
			_, err = token.Match(trusts, "cluster")
		}
		if err != nil {
			t.Errorf("%s flow: %v", flow, err)
		}
	}
}
