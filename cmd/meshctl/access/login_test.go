package access

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/flags"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/features/access/sso/ssotest"
)

// person opens the links that meshctl prints.
type person struct{ io.Writer }

func (p person) Write(b []byte) (int, error) {
	if words := strings.Fields(string(b)); len(words) > 1 && words[0] == "Open" {
		if res, err := http.Get(words[1]); err == nil {
			res.Body.Close()
		}
	}
	return p.Writer.Write(b)
}

func TestTrustAndLogin(t *testing.T) {
	clients := apitest.Clients(t)
	for _, name := range []string{"GITHUB_ACTIONS", "GITHUB_ENV", "GITLAB_CI", "ACTIONS_ID_TOKEN_REQUEST_URL", "ACTIONS_ID_TOKEN_REQUEST_TOKEN", tokenVariable} {
		t.Setenv(name, "")
	}
	r, issuer, home, stdin := apitest.New(t), ssotest.Start(t), t.TempDir(), "secret\n"
	host := "127.0.0.1:" + r.OpenPort()
	run := func(newCommand func(command.Cli) *cobra.Command, args, want string) []string {
		t.Helper()
		var out strings.Builder
		c := clitest.NewCLI(t, command.WithCombinedStreams(person{&out}), command.WithInputStream(io.NopCloser(strings.NewReader(stdin))))
		if err := c.Initialize(&flags.ClientOptions{Hosts: []string{"unix://" + r.Socket}, ConfigDir: home}); err != nil {
			t.Fatal(err)
		}
		cmd := newCommand(c)
		cmd.SilenceUsage, cmd.SilenceErrors = true, true
		cmd.SetArgs(strings.Fields(args))
		fmt.Fprint(&out, cmd.ExecuteContext(t.Context()))
		found := regexp.MustCompile("(?s)" + want).FindStringSubmatch(out.String())
		if found == nil {
			t.Fatalf("%s printed %q, want %s", args, &out, want)
		}
		return found
	}
	issuer.Secret = "secret"
	role := " --role deployer --stack shop --issuer " + issuer.URL
	const oidc = "oidc --client-id meshd --client-secret-file - --group developers"
	pinned := host + run(trustCommands, oidc+role, ` --fingerprint sha256:\w+`)[0]
	run(trustCommands, "gitlab --repository acme/shop --branch main --role viewer --issuer=", "cannot be empty")
	run(trustCommands, "oidc --group developers --unverified-email"+role, "needs --email")
	run(trustCommands, "github --repository acme/shop --branch main"+role, "Added github-shop")
	cluster := run(trustCommands, "gitlab --repository acme/shop --branch main"+role, `aud: ([^}]+)`)[1]

	run(loginCommand, host, "^false\ncannot verify")
	run(loginCommand, pinned+"0", "not the cluster")
	dir := run(loginCommand, pinned+" --no-browser --callback-port 0", `as ada@example.com, deployer of shop.*DOCKER_CERT_PATH='(.*)'`)[1]
	run(loginCommand, host+" --device --certs "+dir, "1234-5678.*Logged in")
	run(loginCommand, "127.0.0.1:"+apitest.New(t).OpenPort()+" --ca "+dir+"/ca.pem", "unknown authority")
	os.WriteFile(home+"/key.pem", []byte("mine"), 0o600)
	run(loginCommand, pinned+" --certs "+home, "would be lost")

	stdin = issuer.Token(cluster, ssotest.GitLab())
	run(loginCommand, host+" --token-stdin", "as gitlab-shop:ada")
	t.Setenv(tokenVariable, stdin)
	run(loginCommand, host, "already used")
	if _, err := tls.LoadX509KeyPair(dir+"/cert.pem", dir+"/key.pem"); err != nil {
		t.Errorf("a failed login has damaged the files: %v", err)
	}

	t.Setenv(tokenVariable, "")
	t.Setenv("GITHUB_ACTIONS", "true")
	t.Setenv("RUNNER_TEMP", home)
	t.Setenv("GITHUB_ENV", home+"/env")
	run(loginCommand, pinned, "id-token: write.*enable-openid-connect")
	t.Setenv("ACTIONS_ID_TOKEN_REQUEST_URL", issuer.URL+"/github?api-version=2")
	run(loginCommand, pinned+" --audience other", `aud="other"`)
	dir = run(loginCommand, pinned, `as github-shop:ada.*DOCKER_CERT_PATH='(.*)'`)[1]
	if env, _ := os.ReadFile(home + "/env"); !strings.Contains(string(env), "\n"+dir+"\n") {
		t.Errorf("later steps get %q, want %s in it", env, dir)
	}
	for _, docker := range clients {
		cmd := exec.Command(docker, "service", "ls")
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + home, "DOCKER_HOST=tcp://" + host, "DOCKER_TLS_VERIFY=1", "DOCKER_CERT_PATH=" + dir}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s with the files: %v: %s", docker, err, out)
		}
	}
}
