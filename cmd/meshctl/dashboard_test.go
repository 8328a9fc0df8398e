package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
	"github.com/meshd/meshd/cmd/meshctl/dashboard"
	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
)

// startDashboard runs the command against a small API server until the test ends, and returns the URL that it prints.
func startDashboard(t *testing.T, args ...string) string {
	t.Helper()
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/info") {
			fmt.Fprint(w, `{"Name":"node1","Swarm":{"ControlAvailable":true}}`)
		}
	}))
	t.Cleanup(api.Close)
	c, err := client.New(client.WithHost("tcp://"+api.Listener.Addr().String()), client.WithAPIVersion("1.52"))
	if err != nil {
		t.Fatal(err)
	}
	out, in := io.Pipe()
	cmd := dashboard.Command(&dockercmd.CLI{Cli: clitest.NewCLI(t, command.WithOutputStream(in), command.WithErrorStream(io.Discard)), API: c})
	cmd.SetArgs(args)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		err := cmd.ExecuteContext(ctx)
		in.CloseWithError(err)
		ended <- err
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(line)
}

func TestDashboardForOneUser(t *testing.T) {
	link := startDashboard(t, "--no-browser")
	if !strings.HasPrefix(link, "http://127.0.0.1:") {
		t.Errorf("link %s", link)
	}
	res, err := http.DefaultTransport.RoundTrip(httptest.NewRequestWithContext(t.Context(), http.MethodGet, link, nil))
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
	if res.StatusCode != http.StatusSeeOther || len(res.Cookies()) != 1 {
		t.Errorf("status %d, cookies %v", res.StatusCode, res.Cookies())
	}
}

func TestDashboardForATeam(t *testing.T) {
	t.Setenv("DOCKER_CONFIG", t.TempDir())
	dir := t.TempDir()
	file := filepath.Join(dir, "password")
	if err := os.WriteFile(file, []byte("correct horse battery\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range []string{"user add --role admin --password-file " + file + " ann", "user add --password-file " + file + " vic", "user rm vic", "user ls"} {
		if err := run(t.Context(), strings.Fields("dashboard --dir "+dir+" "+args)); err != nil {
			t.Fatalf("%s: %v", args, err)
		}
	}
	address := startDashboard(t, "--dir", dir, "--listen", "0.0.0.0:0")
	_, port, _ := strings.Cut(strings.TrimPrefix(address, "https://"), ":")
	browser := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}}
	for name, want := range map[string]int{"ann": 200, "vic": 401} {
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "https://127.0.0.1:"+port+"/session", strings.NewReader(`{"user":"`+name+`","password":"correct horse battery"}`))
		r.Header.Set("X-Meshd-Dashboard", "1")
		res, err := browser.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if res.StatusCode != want {
			t.Errorf("%s: status %d, want %d", name, res.StatusCode, want)
		}
	}
}
