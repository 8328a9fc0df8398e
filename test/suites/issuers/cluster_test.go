package issuers

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/need"
)

// cluster is a manager that trusts one issuer.
type cluster struct {
	*apitest.Rig
	issuer, ca, port, fingerprint string
}

func newCluster(t *testing.T, issuer, ca string) *cluster {
	r := apitest.New(t)
	return &cluster{Rig: r, issuer: issuer, ca: ca, port: r.OpenPort(clusterName)}
}

// meshctl returns a command that ends with the test, or after a minute.
func meshctl(t *testing.T, args string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, need.Path("bin/meshctl"), strings.Fields(args)...)
	cmd.Env = []string{"HOME=" + t.TempDir(), "HTTPS_PROXY=" + os.Getenv("HTTPS_PROXY")}
	return cmd
}

// trust adds a trust. It gets the secret if the options ask for standard input.
func (c *cluster) trust(t *testing.T, options, secret string) {
	t.Helper()
	cmd := meshctl(t, fmt.Sprintf("-H unix://%s access trust oidc --issuer %s --issuer-ca %s %s", c.Socket, c.issuer, c.ca, options))
	cmd.Stdin = strings.NewReader(secret)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", options, err, out)
	}
	c.fingerprint = string(regexp.MustCompile(`sha256:\w+`).Find(out))
}

// browser has the cookies of one person.
type browser struct {
	http.Client
	person, key string
	base        http.RoundTripper
}

func (c *cluster) browser(person string) *browser {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(c.ca)))
	b := &browser{person: person}
	b.base = &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	b.Client = http.Client{Jar: must(cookiejar.New(nil)), Transport: b, Timeout: time.Minute}
	return b
}

func (b *browser) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Person", b.person)
	r.Header.Set("X-Meshd-Dashboard", "1")
	r.Header.Set("X-Meshd-Key", cmp.Or(b.key, "none"))
	return b.base.RoundTrip(r)
}

func read(res *http.Response, err error) string {
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	return string(text)
}

// confirm opens a page, and submits the forms that ask for the code of a device flow.
func (b *browser) confirm(address, code string) {
	page := read(b.Get(address))
	for range 2 {
		action := regexp.MustCompile(`<form[^>]* action="(.*?)"`).FindStringSubmatch(page)
		if action == nil {
			return
		}
		form := url.Values{"user_code": {code}}
		for _, field := range regexp.MustCompile(`type="hidden" name="(\w+)" value="(.*?)"`).FindAllStringSubmatch(page, -1) {
			form.Set(field[1], html.UnescapeString(field[2]))
		}
		page = read(b.PostForm(html.UnescapeString(action[1]), form))
	}
}

// login runs "access login" for a person. It returns all output, and after a success also that of "access whoami".
func (c *cluster) login(t *testing.T, person, options string) string {
	dir, host := t.TempDir(), clusterName+":"+c.port
	cmd := meshctl(t, fmt.Sprintf("access login %s --fingerprint %s --certs %s %s", host, c.fingerprint, dir, options))
	lines, out := bufio.NewScanner(must(cmd.StderrPipe())), ""
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	for lines.Scan() {
		if words := strings.Fields(lines.Text()); len(words) > 1 && words[0] == "Open" {
			go c.browser(person).confirm(words[1], words[len(words)-1])
		} else {
			out += lines.Text() + "\n"
		}
	}
	if cmd.Wait() != nil {
		return "refused: " + out
	}
	cmd = meshctl(t, "access whoami")
	cmd.Env = append(cmd.Env, "DOCKER_HOST=tcp://"+host, "DOCKER_TLS_VERIFY=1", "DOCKER_CERT_PATH="+dir)
	self, _ := cmd.CombinedOutput()
	return string(self)
}

// dashboard signs a person in as the dashboard's page does. It returns the refusal, or whom the manager then sees.
func (c *cluster) dashboard(t *testing.T, person string) string {
	free := certificatestest.FreeAddress(t)
	cmd := meshctl(t, fmt.Sprintf("-H unix://%s dashboard --dir %s --listen %s", c.Socket, t.TempDir(), free))
	cmd.Stderr = t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { cmd.Process.Kill(); cmd.Wait() }()
	b := c.browser(person)
	eventually.Within(time.Minute).True(t, "the login page offers the issuer", func() bool {
		return strings.Contains(read(b.Get("http://"+free+"/session")), c.issuer)
	})
	var reply struct{ URL, Message, Key string }
	post := func(name, value string) bool {
		text := read(b.Post("http://"+free+"/session", "application/json", strings.NewReader(fmt.Sprintf("{%q:%q}", name, value))))
		if err := json.Unmarshal([]byte(text), &reply); err != nil {
			t.Fatal(text)
		}
		b.key = reply.Key
		return reply.Message == ""
	}
	if post("issuer", c.issuer) {
		back, err := b.Get(reply.URL)
		if text := read(back, err); err != nil || back.Request.URL.Hostname() != "127.0.0.1" {
			t.Fatal("the browser has not come back: ", text)
		}
		if post("response", back.Request.URL.RawQuery) {
			return read(b.Get("http://" + free + "/api/mesh/access/self"))
		}
	}
	return "refused: " + reply.Message
}
