package proxy

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/caddyserver/certmagic"

	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/test/support/eventually"
)

// stagingVariable has the URLs of a CA and of its staging CA, which a proxy process then treats like those of Let's Encrypt.
const stagingVariable = "MESHD_TEST_STAGING"

func useStaging() {
	if ca, staging, ok := strings.Cut(os.Getenv(stagingVariable), " "); ok {
		certmagic.DefaultACME.CA, certmagic.DefaultACME.TestCA = ca, staging
	}
}

// renew returns why a renewal failed, or "".
func (n *node) renew(host string) string {
	n.t.Helper()
	res, err := n.control.Post("http://proxy/certificates/"+routing.Renew, "", strings.NewReader(`{"Host": "`+host+`"}`))
	if err != nil {
		n.t.Fatal(err)
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusOK {
		return ""
	}
	text, _ := io.ReadAll(res.Body)
	return string(text)
}

// After a failure, orders go to the staging CA first. A node that did not order must answer its challenges, too.
func TestRetryWithStaging(t *testing.T) {
	storage, names := t.TempDir(), certificatestest.NewDNS(t)
	asked := newNodeWith(t, storage)
	start := func() *certificatestest.Authority {
		return certificatestest.Start(t, names, portNumber(t, asked.http), portNumber(t, asked.https))
	}
	ca, staging := start(), start()
	ca.ACME.Roots = append(ca.ACME.Roots, staging.ACME.Roots...)
	t.Setenv(stagingVariable, ca.Directory+" "+staging.Directory)
	orders := newNodeWith(t, storage)
	names.Hide(true)
	asked.put(routing.State{ACME: ca.ACME, Services: []routing.Service{service("other", "host=other.example tls=off")}})
	orders.put(routing.State{ACME: ca.ACME, Services: []routing.Service{service("shop", "host=a.example", newMortal(t, "shop").Task)}})
	eventually.True(t, "a failure", func() bool { _, err := os.Stat(storage + "/failures/a.example"); return err == nil })
	if problem := orders.renew("a.example"); !strings.Contains(problem, staging.Directory) {
		t.Fatalf("want a failure at the staging CA: %q", problem)
	}
	names.Hide(false)
	if problem := orders.renew("a.example"); problem != "" {
		t.Fatal(problem)
	}
	c := orders.client()
	c.Transport.(*http.Transport).TLSClientConfig = &tls.Config{RootCAs: ca.Roots(t)}
	if err := post(c, "https://a.example"); err != nil {
		t.Error(err)
	}
}

func TestNoOrderWithoutPorts(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	ca := certificatestest.Start(t, certificatestest.NewDNS(t), portNumber(t, n.http), portNumber(t, n.https))
	var others []net.Listener
	for _, address := range []string{n.http, n.https} {
		l, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		others = append(others, l)
	}
	s := routing.State{ACME: ca.ACME, Services: []routing.Service{service("shop", "host=a.example")}}
	waitsFor := func(holder string) {
		n.put(s)
		if listed, refusal := n.status().Routes[0].CertificateProblem, n.renew("a.example"); !strings.Contains(listed, holder) || !strings.Contains(refusal, holder) {
			t.Errorf("want %s in %q and %q", holder, listed, refusal)
		}
	}
	waitsFor("another program")
	s.Published = map[uint16]string{uint16(portNumber(t, n.http)): "traefik", uint16(portNumber(t, n.https)): "traefik"}
	waitsFor("service traefik")
	for _, l := range others {
		l.Close()
	}
	eventually.True(t, "the proxy listens", func() bool { return n.status().Listeners[0].Problem == "" })
	if files, _ := filepath.Glob(n.storage + "/*"); len(files) > 0 {
		t.Error("an order has begun:", files)
	}
	s.Published = nil
	n.put(s)
	eventually.True(t, "the certificate", func() bool { return n.status().Routes[0].Certificate == routing.CertificateReady })
}

// A CDN passes the challenge on over HTTPS, where the host has no certificate yet.
func TestChallengeOverHTTPS(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := n.client()
	c.Transport.(*http.Transport).TLSClientConfig = &tls.Config{InsecureSkipVerify: true}
	cdn := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if res, err := c.Get("https://a.example" + r.URL.Path); err == nil {
			defer res.Body.Close()
			io.Copy(w, res.Body)
		}
	})}
	go cdn.Serve(l)
	defer cdn.Close()
	port := portNumber(t, l.Addr().String())
	n.put(routing.State{ACME: certificatestest.Start(t, certificatestest.NewDNS(t), port, port).ACME,
		Services: []routing.Service{service("shop", "host=a.example")}})
	eventually.True(t, "the certificate", func() bool { return n.status().Routes[0].Certificate == routing.CertificateReady })
}
