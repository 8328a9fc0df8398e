package issuers

import (
	"bufio"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/need"
)

// clusterName is known only to the proxy, so nothing reaches a manager past it.
const clusterName = "cluster.test"

// front is the address of the server that the proxy takes for port 443 of every host.
var front atomic.Value

// TestMain sends all HTTPS of managers, meshctl and browsers to a proxy that connects only to loopback. Go reads the variables once.
func TestMain(m *testing.M) {
	proxy := httptest.NewServer(http.HandlerFunc(tunnel))
	defer proxy.Close()
	for _, name := range []string{"NO_PROXY", "no_proxy", "https_proxy"} {
		os.Unsetenv(name)
	}
	os.Setenv("HTTPS_PROXY", proxy.URL)
	if u, _ := http.ProxyFromEnvironment(httptest.NewRequest("GET", google, nil)); u == nil || u.String() != proxy.URL {
		panic("requests would reach a real issuer")
	}
	m.Run()
}

func tunnel(w http.ResponseWriter, r *http.Request) {
	address, _ := front.Load().(string)
	if port, ok := strings.CutPrefix(r.Host, clusterName+":"); ok {
		address = "127.0.0.1:" + port
	}
	server, err := net.Dial("tcp", address)
	if err != nil {
		w.WriteHeader(http.StatusBadGateway)
		return
	}
	defer server.Close()
	client, _, _ := w.(http.Hijacker).Hijack()
	defer client.Close()
	io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
	go func() { io.Copy(server, client); server.Close() }()
	io.Copy(client, server)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// startIssuers serves all imitations until the test ends, and returns the file with their certificate.
func startIssuers(t *testing.T) string {
	modules, dir := need.Tool(t, "issuers/node_modules"), t.TempDir()
	os.Symlink(modules, dir+"/node_modules")
	os.WriteFile(dir+"/issuers.mjs", must(os.ReadFile("testdata/issuers.mjs")), 0o600)
	node := exec.Command("node", dir+"/issuers.mjs")
	node.Stderr = t.Output()
	in, out := must(node.StdinPipe()), must(node.StdoutPipe())
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { in.Close(); node.Wait() })
	port, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal("oidc-provider did not start: ", err)
	}

	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	cert := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
	for _, s := range setups {
		cert.DNSNames = append(cert.DNSNames, must(url.Parse(s.issuer)).Host)
	}
	der := must(x509.CreateCertificate(rand.Reader, cert, cert, key.Public(), key))
	server := httptest.NewUnstartedServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetXForwarded()
		r.Out.URL.Scheme, r.Out.URL.Host = "http", "127.0.0.1:"+strings.TrimSpace(port)
	}})
	server.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
	server.StartTLS()
	t.Cleanup(func() { server.CloseClientConnections(); server.Close() })
	front.Store(server.Listener.Addr().String())
	os.WriteFile(dir+"/ca.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600)
	return dir + "/ca.pem"
}
