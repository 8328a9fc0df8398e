package certificatestest

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/test/support/need"
)

// Authority is an ACME server.
type Authority struct {
	routing.ACME
	client *http.Client
	manage string
	server *os.Process
}

// startTime is how long a server may take to start.
const startTime = time.Minute

// Start starts an ACME server (Pebble) that rejects 20% of nonces, and validates challenges on the given local ports. `make tools` builds
// the binary.
func Start(t testing.TB, names *DNS, httpPort, httpsPort int) *Authority {
	t.Helper()
	return StartWith(t, names, httpPort, httpsPort, nil)
}

// StartWith is like Start, with further fields of Pebble's configuration.
func StartWith(t testing.TB, names *DNS, httpPort, httpsPort int, more map[string]any) *Authority {
	t.Helper()
	program := need.Tool(t, "acme/pebble")
	dir, listen, manage := t.TempDir(), FreeAddress(t), FreeAddress(t)
	cert, roots := Certificate(t, "localhost")
	settings := map[string]any{
		"listenAddress": listen, "managementListenAddress": manage, "certificate": "cert.pem", "privateKey": "cert.pem",
		"httpPort": httpPort, "tlsPort": httpsPort, "keyAlgorithm": "ecdsa", "retryAfter": map[string]int{"authz": 1, "order": 1},
		"profiles": map[string]any{"default": map[string]any{"description": "test", "validityPeriod": 7776000}},
	}
	maps.Copy(settings, more)
	config, err := json.Marshal(map[string]any{"pebble": settings})
	if err != nil {
		t.Fatal(err)
	}
	for name, data := range map[string][]byte{"cert.pem": cert, "config.json": config} {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command(program, "-config", "config.json", "-dnsserver", names.Address)
	cmd.Dir, cmd.Stderr, cmd.Stdout = dir, t.Output(), t.Output()
	cmd.Env = []string{"PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=20", "PEBBLE_AUTHZREUSE=0"}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	a := &Authority{manage: "https://" + manage, client: &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: "localhost"}}}}
	a.server = cmd.Process
	t.Cleanup(a.client.CloseIdleConnections)
	for end := time.Now().Add(startTime); ; <-time.After(10 * time.Millisecond) {
		res, err := a.client.Get("https://" + listen + "/dir")
		if err == nil {
			res.Body.Close()
			break
		}
		if time.Now().After(end) {
			t.Fatal("the ACME server does not answer: ", err)
		}
	}
	_, port, _ := net.SplitHostPort(listen)
	a.ACME = routing.ACME{Directory: "https://localhost:" + port + "/dir", Email: "admin@shop.example", Roots: cert}
	return a
}

// AskForRenewal makes the server advise that a certificate is overdue.
func (a *Authority) AskForRenewal(t testing.TB, leaf *x509.Certificate) {
	t.Helper()
	body, _ := json.Marshal(map[string]string{
		"Certificate": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: leaf.Raw})),
		"ARIResponse": `{"suggestedWindow": {"start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z"}}`,
	})
	res, err := a.client.Post(a.manage+"/set-renewal-info/", "application/json", bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		t.Fatal("renewal information not set: ", res.Status)
	}
}

// Freeze sets whether the server hangs.
func (a *Authority) Freeze(frozen bool) {
	signal := syscall.SIGCONT
	if frozen {
		signal = syscall.SIGSTOP
	}
	_ = a.server.Signal(signal)
}

// Roots returns a pool that trusts the certificates that the server issues.
func (a *Authority) Roots(t testing.TB) *x509.CertPool {
	t.Helper()
	res, err := a.client.Get(a.manage + "/roots/0")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(text)
	return pool
}
