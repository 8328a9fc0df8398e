// Command internet stands in for the internet in a network without an uplink, so that the commands of the manual run as they stand. It is a
// name server, and an HTTPS proxy for the real registry, ACME server, ntfy and object store that internet.sh starts. It also serves mocks of
// OpenID Connect issuers.
//
//	internet CA-FILE OWN-ADDRESS NODE-ADDRESS...
package main

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/meshd/meshd/meshd/features/access/sso/ssotest"
)

var issuers = []string{"login.example.com", "token.actions.githubusercontent.com", "gitlab.com"}

func main() {
	if len(os.Args) < 4 {
		log.Fatal("usage: internet CA-FILE OWN-ADDRESS NODE-ADDRESS...")
	}
	ca, err := tls.LoadX509KeyPair(os.Args[1], os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	names := zone{own: os.Args[2], nodes: os.Args[3:]}
	for _, network := range []string{"udp", "tcp"} {
		go func() { log.Fatal(dns.ListenAndServe(net.JoinHostPort(names.own, "53"), network, names)) }()
	}
	roots := x509.NewCertPool()
	roots.AddCert(ca.Leaf)
	hosts := http.NewServeMux()
	hosts.Handle("/", &httputil.ReverseProxy{Rewrite: route, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}})
	for _, name := range issuers {
		hosts.Handle(name+"/", ssotest.New("https://"+name))
	}
	server := http.Server{
		Addr:              net.JoinHostPort(names.own, "443"),
		Handler:           hosts,
		TLSConfig:         &tls.Config{GetCertificate: func(h *tls.ClientHelloInfo) (*tls.Certificate, error) { return issue(ca, h.ServerName) }},
		ReadHeaderTimeout: time.Minute,
	}
	log.Fatal(server.ListenAndServeTLS("", ""))
}

// route sends a request to one of the servers of internet.sh.
func route(r *httputil.ProxyRequest) {
	r.SetXForwarded()
	to := r.Out.URL
	switch {
	case strings.HasPrefix(r.In.Host, "s3."):
		to.Scheme, to.Host = "http", "127.0.0.1:7070"
	case r.In.Host == "ntfy.sh":
		to.Scheme, to.Host = "http", "127.0.0.1:2586"
	case r.In.Host == "monitor.example.com": // a topic records the heartbeats
		to.Scheme, to.Host, to.Path = "http", "127.0.0.1:2586", "/heartbeats/trigger"
	case strings.HasPrefix(to.Path, "/v2/"):
		to.Scheme, to.Host = "http", "127.0.0.1:5000"
	default:
		to.Scheme, to.Host, to.Path = "https", "127.0.0.1:14000", strings.Replace(to.Path, "/directory", "/dir", 1)
	}
}

// issue returns a certificate for name. It has the same key as the CA.
func issue(ca tls.Certificate, name string) (*tls.Certificate, error) {
	template := &x509.Certificate{DNSNames: []string{name}, NotBefore: ca.Leaf.NotBefore, NotAfter: ca.Leaf.NotAfter}
	template.Subject.CommonName = name
	der, err := x509.CreateCertificate(rand.Reader, template, ca.Leaf, ca.Leaf.PublicKey, ca.PrivateKey)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: ca.PrivateKey}, err
}

// zone holds the addresses to which names resolve.
type zone struct {
	own   string
	nodes []string
}

var (
	// servers includes the names of the default registry and the default ACME server.
	servers = regexp.MustCompile(`^(registry|ca|s3|monitor)\.example\.com\.$|\.(io|org)\.$|^ntfy\.sh\.$`)
	sites   = regexp.MustCompile(`(^|\.)(example\.com|internal)\.$`)
)

// lookup returns the address of a name, or nil if there is none.
func (z zone) lookup(name string) net.IP {
	host, _, _ := strings.Cut(name, ".")
	for i, addr := range z.nodes {
		if host == fmt.Sprint("node", i+1) || host == fmt.Sprint("server", i+1) {
			return net.ParseIP(addr)
		}
	}
	switch {
	case servers.MatchString(name), slices.Contains(issuers, strings.TrimSuffix(name, ".")):
		return net.ParseIP(z.own)
	case sites.MatchString(name):
		return net.ParseIP(z.nodes[0])
	}
	return nil
}

// ServeDNS implements dns.Handler.
func (z zone) ServeDNS(w dns.ResponseWriter, query *dns.Msg) {
	response := new(dns.Msg).SetReply(query)
	response.RecursionAvailable = true
	q := query.Question[0]
	if addr := z.lookup(strings.ToLower(q.Name)); addr == nil {
		response.Rcode = dns.RcodeNameError
	} else if q.Qtype == dns.TypeA {
		response.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: q.Qclass, Ttl: 60}, A: addr}}
	}
	if err := w.WriteMsg(response); err != nil {
		log.Print(err)
	}
}
