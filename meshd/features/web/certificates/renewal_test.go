package certificates

import (
	"crypto/x509"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/caddyserver/certmagic"

	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/test/support/eventually"
)

// scene is a node that orders from Pebble.
type scene struct {
	*Provider
	node  *node
	names *certificatestest.DNS
	ca    *certificatestest.Authority
	port  int
}

// newScene makes the test parallel. Tests need their own host names, since certmagic keeps challenges in a global variable.
func newScene(t *testing.T, pauses ...time.Duration) *scene {
	t.Parallel()
	s := &scene{node: newNode(t.TempDir()), names: certificatestest.NewDNS(t)}
	close(s.node.orderLock)
	s.Provider = s.node.provider(t, pauses...)
	s.port = serveChallenges(t, s.Provider)
	s.ca = certificatestest.Start(t, s.names, s.port, s.port)
	return s
}

func wanting(ca routing.ACME, port int, hosts ...string) Want {
	w := Want{ACME: ca, HTTPPort: port, HTTPSPort: port, Order: map[string]*DNS{}}
	for _, host := range hosts {
		w.Order[host] = nil
	}
	return w
}

func (s *scene) want(hosts ...string) { s.Set(wanting(s.ca.ACME, s.port, hosts...)) }

// verify checks the certificate for a host name as a client does.
func verify(t *testing.T, p *Provider, host string, roots *x509.CertPool) error {
	t.Helper()
	chain, between := served(t, p, host).Certificate, x509.NewCertPool()
	for _, der := range chain[1:] {
		c, _ := x509.ParseCertificate(der)
		between.AddCert(c)
	}
	leaf, _ := x509.ParseCertificate(chain[0])
	_, err := leaf.Verify(x509.VerifyOptions{DNSName: host, Roots: roots, Intermediates: between})
	return err
}

// The CA asks for an early renewal, which an account has to do that may not name the old certificate.
func TestRenewalWithAnotherEmail(t *testing.T) {
	const host = "email.example"
	s := newScene(t, time.Hour)
	s.adviceInterval = 200 * time.Millisecond
	s.want(host)
	eventually.True(t, "the certificate", func() bool { return s.Ready(host) })
	old := served(t, s.Provider, host)
	eventually.True(t, "the end of the order", func() bool { return len(s.slots) == 0 })
	s.ca.Email = "new@shop.example"
	s.want(host)
	s.ca.AskForRenewal(t, old.Leaf)
	eventually.True(t, "the renewal", func() bool { return !same(served(t, s.Provider, host), old) })
}

// A node gets the challenges of an order that another node places, while a service has its ports.
func TestBackoffEndsWhenPortsAreFree(t *testing.T) {
	const host = "freed.example"
	s := newScene(t, time.Hour)
	entry := newNode(s.node.Path).provider(t)
	entry.SetPortHolder("service traefik")
	s.names.Hide(true)
	s.want(host)
	eventually.True(t, "a failure", func() bool { return s.loadFailure(t.Context(), host) != nil })
	s.names.Hide(false)
	entry.SetPortHolder("")
	eventually.True(t, "the notice to other nodes", func() bool { return s.node.Exists(t.Context(), freedFile) })
	s.node.changes <- []string{freedFile}
	eventually.True(t, "the certificate", func() bool { return s.Ready(host) })
}

func TestImportedCertificatesAreRenewed(t *testing.T) {
	s := newScene(t, time.Hour)
	s.SetPortHolder("service traefik")
	s.want()
	add := func(left time.Duration, skipped string, hosts ...string) *x509.CertPool {
		text, roots := certificatestest.CertificateUntil(t, time.Now().Add(left), hosts...)
		if out, err := s.Import(t.Context(), text); err != nil || len(out) != len(hosts) || out[0].Skipped != skipped {
			t.Fatalf("import of %s: %v, %v, want it skipped as %q", hosts, out, err, skipped)
		}
		return roots
	}
	due, fresh := add(10*time.Minute, "", "unused.example", "due.example", "*.due.example"), add(10*time.Hour, "", "fresh.example")
	add(time.Hour, "one that lasts longer was imported", "fresh.example")
	add(-time.Minute, "expired", "old.example")
	add(time.Hour, "not a host name", "a/../b.example")
	s.want("due.example", "a.due.example", "fresh.example")
	serves := func(roots *x509.CertPool) func() bool {
		return func() bool {
			return verify(t, s.Provider, "due.example", roots) == nil && verify(t, s.Provider, "a.due.example", roots) == nil && verify(t, s.Provider, "fresh.example", fresh) == nil
		}
	}
	eventually.True(t, "the imported certificates", serves(due))
	// This order was waiting for its lock during the import.
	if err := s.order(t.Context(), s.state.Load().names["fresh.example"], nil); err != nil || !s.node.Exists(t.Context(), importKey("fresh.example")) {
		t.Fatal("want the order dropped and the imported certificate kept:", err)
	}
	s.SetPortHolder("")
	eventually.True(t, "the renewal of those that are due", serves(s.ca.Roots(t)))
	add(time.Hour, "the swarm has ordered one already", "due.example")
}

// A wildcard that cannot be ordered must not leave its hosts without certificates.
func TestHostOfFailingWildcard(t *testing.T) {
	s := newScene(t, time.Hour)
	s.want("*.failing.example", "a.failing.example")
	eventually.True(t, "a certificate for the host", func() bool { return s.Ready("a.failing.example") })
}

func rootOf(t *testing.T, p *Provider) *x509.CertPool {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(p.Root(t.Context())))
	return roots
}

func TestWildcardCoversHosts(t *testing.T) {
	n, ca := newNode(t.TempDir()), routing.ACME{Directory: routing.Internal}
	close(n.orderLock)
	p := n.provider(t)
	hosts := []string{"*.shop.test", "a.shop.test", "b.shop.test", "deep.a.shop.test", "shop.test"}
	p.Set(wanting(ca, 0, hosts...))
	eventually.True(t, "the certificates", func() bool { return len(p.Ordered()) == len(hosts) })
	if out, err := p.Renew(t.Context(), "A.shop.test."); err != nil || out[0].Host != hosts[0] {
		t.Errorf("renewed %v, %v, want the wildcard", out, err)
	}
	if dirs, _ := filepath.Glob(n.Path + "/certificates/*/*"); len(dirs) != 3 {
		t.Error("want three certificates:", dirs)
	}
	p.Set(wanting(ca, 0, hosts[1]))
	if err := verify(t, p, hosts[1], rootOf(t, p)); err != nil {
		t.Error("after the wildcard's removal:", err)
	}
	if out, err := p.Renew(t.Context(), hosts[1]); err != nil || out[0].Host != hosts[1] {
		t.Errorf("renewed %v, %v, want the host", out, err)
	}
}

func TestPrivateNames(t *testing.T) {
	const private, public = "nas nas.lan *.home.lan a.test a.internal a.home.arpa a.local shop", "example.com a.duckdns.org *.a.co.za a.xn--p1ai a.dev"
	for directory, own := range map[string]bool{
		"": true, certmagic.LetsEncryptStagingCA: true, "https://ca.example.com/acme": false, routing.Off: false,
	} {
		for hosts, want := range map[string]bool{private: own, public: false} {
			for host := range strings.FieldsSeq(hosts) {
				if IsInternal(routing.ACME{Directory: directory}, host) != want {
					t.Errorf("%s with authority %q: want the swarm's own: %v", host, directory, want)
				}
			}
		}
	}
	n := newNode(t.TempDir())
	p := n.provider(t)
	p.Set(wanting(routing.ACME{}, 0, "nas.lan"))
	if p.state.Load().names["nas.lan"].issuance != p.internal {
		t.Fatal("the name would be ordered from Let's Encrypt")
	}
	p.SetPortHolder("another program")
	close(n.orderLock)
	eventually.True(t, "the certificate", func() bool { return verify(t, p, "nas.lan", rootOf(t, p)) == nil })
	if p.Trusted("nas.lan") {
		t.Error("HTTP redirects to a certificate that clients do not trust")
	}
}

func TestRotateRoot(t *testing.T) {
	n, ca := newNode(t.TempDir()), routing.ACME{Directory: routing.Internal}
	close(n.orderLock)
	p := n.provider(t, time.Millisecond)
	p.Set(wanting(ca, 0, "a.test", "later.test"))
	eventually.True(t, "the certificates", func() bool { return len(p.Ordered()) == 2 })
	p.Set(wanting(ca, 0, "a.test"))
	old := rootOf(t, p)
	if _, err := p.RotateRoot(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := verify(t, p, "a.test", rootOf(t, p)); err != nil || verify(t, p, "a.test", old) == nil {
		t.Error("want a certificate of the new root only:", err)
	}
	p.Set(wanting(ca, 0, "later.test"))
	eventually.True(t, "a new certificate for a host that had no route", func() bool { return verify(t, p, "later.test", rootOf(t, p)) == nil })
}

// A node that dies during a renewal leaves the new key with the old certificate.
func TestInterruptedRenewal(t *testing.T) {
	n := newNode(t.TempDir())
	close(n.orderLock)
	p := n.provider(t, time.Millisecond)
	p.Set(wanting(routing.ACME{Directory: routing.Internal}, 0, "a.test"))
	eventually.True(t, "the certificate", func() bool { return p.Ready("a.test") })
	old := served(t, p, "a.test")
	other, _ := certificatestest.Certificate(t, "a.test")
	n.store(t, map[string][]byte{certmagic.StorageKeys.SitePrivateKey(routing.Internal, "a.test"): other})
	eventually.True(t, "a new certificate", func() bool { return !same(served(t, p, "a.test"), old) })
}
