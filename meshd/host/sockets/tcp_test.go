package sockets

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/membership"
	"github.com/meshd/meshd/meshd/node"
)

// certifiedAddr is the address in all certificates.
const certifiedAddr = "127.0.0.1"

// apiCA creates the files of a CA, its server and its client: dir/ca.pem, dir/<name>.pem and dir/<name>-key.pem.
func apiCA(t *testing.T, names ...string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	write := func(name, kind string, der []byte) {
		if err := os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	template := func(name string, serial int64) *x509.Certificate {
		return &x509.Certificate{
			SerialNumber: big.NewInt(serial), Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(time.Hour),
			IPAddresses: []net.IP{net.ParseIP(certifiedAddr)}, BasicConstraintsValid: true,
			ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		}
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	root := template("root", 1)
	root.IsCA, root.KeyUsage = true, x509.KeyUsageCertSign
	der, err := x509.CreateCertificate(rand.Reader, root, root, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	write("ca.pem", "CERTIFICATE", der)
	for i, name := range names {
		own, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		der, err := x509.CreateCertificate(rand.Reader, template(name, int64(i+2)), root, &own.PublicKey, key)
		if err != nil {
			t.Fatal(err)
		}
		write(name+".pem", "CERTIFICATE", der)
		keyDER, err := x509.MarshalECPrivateKey(own)
		if err != nil {
			t.Fatal(err)
		}
		write(name+"-key.pem", "EC PRIVATE KEY", keyDER)
	}
	return dir
}

func tlsFiles(dir, name string) TLS {
	return TLS{CA: filepath.Join(dir, "ca.pem"), Cert: filepath.Join(dir, name+".pem"), Key: filepath.Join(dir, name+"-key.pem")}
}

// Editors on Windows begin a file with a byte order mark. The first of several CAs must still be used.
func TestCAFileWithByteOrderMark(t *testing.T) {
	files, others := tlsFiles(apiCA(t, "server"), "server"), tlsFiles(apiCA(t), "")
	first, err := os.ReadFile(files.CA)
	if err != nil {
		t.Fatal(err)
	}
	second, err := os.ReadFile(others.CA)
	if err != nil {
		t.Fatal(err)
	}
	want := x509.NewCertPool()
	want.AppendCertsFromPEM(slices.Concat(first, second))
	text := strings.ReplaceAll("\ufeff"+string(first)+string(second), "\n", "\r\n")
	if err := os.WriteFile(files.CA, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := files.load(); err != nil || !got.ClientCAs.Equal(want) {
		t.Errorf("not both CAs are used: %v", err)
	}
}

// Package certs bounds the CPU time spent on untrusted certificate chains, but crypto/tls does not.
func TestLongChainIsNotVerified(t *testing.T) {
	served, err := tlsFiles(apiCA(t, "server"), "server").load()
	if err != nil {
		t.Fatal(err)
	}
	chain := slices.Repeat([]*x509.Certificate{served.Certificates[0].Leaf}, 60)
	if served.ClientAuth >= tls.VerifyClientCertIfGiven {
		t.Error("crypto/tls verifies client certificates")
	}
	if err := served.VerifyConnection(tls.ConnectionState{PeerCertificates: chain}); err == nil || !strings.Contains(err.Error(), "too long") {
		t.Errorf("a chain of 60 certificates: %v", err)
	}
}

func TestAPIHosts(t *testing.T) {
	ours := tlsFiles(apiCA(t, "server"), "server")
	bad := ours
	bad.CA = bad.Key
	for host, c := range map[string]struct {
		config TCP
		want   string
	}{
		"tcp://127.0.0.1:2375":  {},
		"tcp://[::1]:2375":      {},
		"tcp://10.0.0.1:2376":   {want: "--tlsverify"},
		"tcp://:2376":           {want: "--tlsverify"},
		"tcp://10.0.0.1":        {config: TCP{TLS: &ours}},
		"tcp://10.0.0.2":        {config: TCP{Insecure: true}},
		"tcp://10.0.0.3":        {config: TCP{TLS: &bad}, want: "no certificate in PEM"},
		"tcp://10.0.0.4":        {config: TCP{TLS: &TLS{}}, want: "--tlscert"},
		"unix:///run/x.sock":    {want: "--socket"},
		"tcp://there:2376":      {want: "unable to parse IP"},
		"tcp://127.0.0.1:99999": {want: "invalid port"},
	} {
		c.config.Hosts = []string{host}
		switch err := c.config.Check(); {
		case c.want == "" && err != nil:
			t.Errorf("%s: %v", host, err)
		case c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)):
			t.Errorf("%s: want %q, got %v", host, c.want, err)
		}
	}
}

// Only clients with a certificate of the CA are accepted. The audit log has their names.
func TestAPIOverTLS(t *testing.T) {
	dir, other := apiCA(t, "server", "alice"), apiCA(t, "server", "mallory")
	files := tlsFiles(dir, "server")
	cfg := TCP{
		TLS: &files, Hosts: []string{ownLoopback()}, Logger: slog.New(slog.DiscardHandler),
	}
	var audit bytes.Buffer
	m := membership.New(t.Context(), membership.Config{Config: node.Config{Dir: node.Dir(t.TempDir())}})
	if err := m.Resume(); err != nil {
		t.Fatal(err)
	}
	server := api.New(api.Config{Node: m, Engine: "/nowhere.sock", Audit: &audit, Trusts: files.Trusts})
	listeners, err := cfg.Listen()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, len(listeners))
	for _, l := range listeners {
		go func() { done <- server.Serve(ctx, l) }()
	}
	ask := func(client *tls.Config, method string) (string, error) {
		transport := &http.Transport{TLSClientConfig: client, DisableKeepAlives: true}
		req, err := http.NewRequestWithContext(ctx, method, strings.Replace(cfg.Hosts[0], "tcp", "https", 1)+"/v1.41/services/create", strings.NewReader(`{"Name":"web","Secret":"s3cret"}`))
		if err != nil {
			t.Fatal(err)
		}
		res, err := transport.RoundTrip(req)
		if err != nil {
			return "", err
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		return string(body), err
	}
	served, err := files.load()
	if err != nil {
		t.Fatal(err)
	}
	roots := served.ClientCAs
	client := func(dir, name string) *tls.Config {
		c, err := tlsFiles(dir, name).load()
		if err != nil {
			t.Fatal(err)
		}
		return &tls.Config{Certificates: c.Certificates, RootCAs: roots, ServerName: certifiedAddr}
	}
	if got, err := ask(client(dir, "alice"), http.MethodPost); err != nil || !strings.Contains(got, "not a swarm manager") {
		t.Errorf("alice: %s, %v", got, err)
	}
	if _, err := ask(client(other, "mallory"), http.MethodPost); err == nil {
		t.Error("mallory is accepted with a certificate of another CA")
	}
	if _, err := ask(&tls.Config{RootCAs: roots, ServerName: certifiedAddr}, http.MethodPost); err == nil {
		t.Error("a client without a certificate is accepted")
	}
	if _, err := ask(client(dir, "alice"), http.MethodGet); err != nil {
		t.Error(err)
	}
	keeps := &http.Client{Transport: &http.Transport{TLSClientConfig: client(dir, "alice")}}
	ping := func() (status int, reused bool) {
		trace := &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) { reused = c.Reused }}
		req, err := http.NewRequestWithContext(httptrace.WithClientTrace(ctx, trace), http.MethodGet, strings.Replace(cfg.Hosts[0], "tcp", "https", 1)+"/version", nil)
		if err != nil {
			t.Fatal(err)
		}
		res, err := keeps.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		_, _ = io.Copy(io.Discard, res.Body) // so that the connection is used again
		return res.StatusCode, reused
	}
	if status, _ := ping(); status != http.StatusOK {
		t.Errorf("alice gets status %d", status)
	}
	addr := strings.TrimPrefix(cfg.Hosts[0], "tcp://")
	// The server must not wait for a client hello that announces 60 KB, in records of 16 KB.
	record := append([]byte{22, 3, 1, 0x40, 0}, make([]byte, 0x4000)...)
	copy(record[5:], []byte{1, 0, 0xea, 0x60})
	if got := exchange(t, addr, bytes.Repeat(record, 3)); len(got) > 100 {
		t.Errorf("the server answers a long handshake: %q", got)
	}
	if got := exchange(t, addr, []byte("GET /info HTTP/1.1\r\nHost: x\r\n\r\n")); !strings.Contains(got, "HTTP request to an HTTPS server") {
		t.Errorf("without TLS: %q", got)
	}
	// After the CA is replaced, mallory is accepted and alice is not.
	pemOf, err := os.ReadFile(filepath.Join(other, "ca.pem"))
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "new.pem"), pemOf, 0o600)
	}
	if err == nil {
		err = os.Rename(filepath.Join(dir, "new.pem"), files.CA)
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := ask(client(other, "mallory"), http.MethodPost); err != nil {
		t.Errorf("mallory is not accepted with the new CA: %v", err)
	}
	if status, reused := ping(); status != http.StatusUnauthorized || !reused {
		t.Errorf("on her open connection (%v) alice gets status %d", reused, status)
	}

	cancel()
	for range listeners {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	var names []string
	for line := range strings.Lines(audit.String()) {
		var e struct {
			Who                struct{ Name, Addr string }
			Method, Path, Name string
			Status             int
			Error              string
		}
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			t.Fatal(err)
		}
		if e.Method != "POST" || e.Path != "/services/create" || e.Status != 503 || !strings.Contains(e.Error, "not a swarm manager") || !strings.HasPrefix(e.Who.Addr, "127.0.0.1:") {
			t.Errorf("line: %s", line)
		}
		names = append(names, e.Who.Name+":"+e.Name)
	}
	// Without a manager, the body is not read, so the name of the new object is not logged.
	if got := strings.Join(names, " "); got != "alice: mallory:" || strings.Contains(audit.String(), "s3cret") {
		t.Errorf("audit log: %s", audit.String())
	}
}

// exchange sends as much of data as the server accepts, and returns what it receives until the server closes the connection.
func exchange(t *testing.T, addr string, data []byte) string {
	t.Helper()
	c, err := net.DialTimeout("tcp", addr, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(5 * time.Second)); err != nil { // half the server's handshake timeout
		t.Fatal(err)
	}
	_, _ = c.Write(data)
	got, err := io.ReadAll(c)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the connection stays open after %d bytes", len(data))
	}
	return string(got)
}

// ownLoopback returns a loopback address that contains the process ID, so that no other process uses it.
func ownLoopback() string {
	pid := os.Getpid()
	return fmt.Sprintf("tcp://127.%d.%d.%d:23760", 1+pid>>16, pid>>8&255, pid&255)
}

// Files may be in the middle of a renewal when the first client connects.
func TestFirstClientFindsNoFiles(t *testing.T) {
	files := tlsFiles(apiCA(t, "server"), "server")
	server := files.server(slog.New(slog.DiscardHandler))
	if err := os.Remove(files.Key); err != nil {
		t.Fatal(err)
	}
	if got, err := server.GetConfigForClient(nil); err != nil || got == nil || len(got.Certificates) != 1 {
		t.Errorf("got no certificate (%v), want the one from the start", err)
	}
}
