package proxy

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/test/support/eventually"
)

func portNumber(t *testing.T, address string) int {
	t.Helper()
	_, port, _ := net.SplitHostPort(address)
	n, err := strconv.Atoi(port)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// One node orders certificates while the CA sends its HTTP or TLS challenge to another. Both nodes then have the certificates.
func TestOrderedCertificates(t *testing.T) {
	for _, challenge := range []string{"http", "tls"} {
		t.Run(challenge, func(t *testing.T) {
			storage := t.TempDir()
			orders, asked := newNodeWith(t, storage), newNodeWith(t, storage)
			httpPort, httpsPort := portNumber(t, asked.http), portNumber(t, asked.https)
			nowhere := portNumber(t, freeAddress(t))
			if challenge == "http" {
				httpsPort = nowhere
			} else {
				httpPort = nowhere
			}
			a := certificatestest.Start(t, certificatestest.NewDNS(t), httpPort, httpsPort)
			testOrder(t, a, orders, asked)
			if files, _ := filepath.Glob(filepath.Join(storage, "certificates", "*", "*")); len(files) != len(orderedNames()) {
				t.Error("certificates:", fmt.Sprint(files))
			}
		})
	}
}

func orderedNames() []string { return []string{"a.example", "b.example", "c.example"} }

func testOrder(t *testing.T, a *certificatestest.Authority, orders, asked *node) {
	names := orderedNames()
	shop := newMortal(t, "shop").Task
	asked.put(routing.State{ACME: a.ACME, Services: []routing.Service{service("other", "host=other.example tls=off", shop)}})
	state := routing.State{ACME: a.ACME, Services: []routing.Service{service("shop", "host="+strings.Join(names, ","), shop)}}
	orders.put(state)
	if status, _, _ := orders.get("http://a.example/"); status != http.StatusOK {
		t.Error("HTTP does not work while there is no certificate:", status)
	}
	ready := func(n *node) func() bool {
		return func() bool {
			count := 0
			for _, r := range n.status().Routes {
				if r.Certificate == routing.CertificateReady {
					count++
				}
			}
			return count == len(names)
		}
	}
	eventually.True(t, "certificates", ready(orders))
	asked.put(state)
	eventually.True(t, "certificates on the other node", ready(asked))
	roots := a.Roots(t)
	for _, n := range []*node{orders, asked} {
		for _, name := range names {
			port := n.https[strings.LastIndex(n.https, ":"):]
			if status, _, h := n.get("http://" + name + "/x?y"); status != http.StatusPermanentRedirect || h.Get("Location") != "https://"+name+port+"/x?y" {
				t.Error("no redirect to HTTPS:", status, h)
			}
			c := n.client()
			c.Transport.(*http.Transport).TLSClientConfig = &tls.Config{RootCAs: roots}
			if err := post(c, "https://"+name); err != nil {
				t.Error(err)
			}
		}
	}
	// Only routed names have a certificate. Others get an error page.
	c := orders.client()
	c.Transport.(*http.Transport).TLSClientConfig = &tls.Config{InsecureSkipVerify: true}
	if err := post(c, "https://stranger.example"); err == nil || !strings.Contains(err.Error(), "404") {
		t.Error("want a page for a name that no service asked for:", err)
	}
}
