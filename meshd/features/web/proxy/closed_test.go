package proxy

import (
	"net/http"
	"net/netip"
	"testing"

	"github.com/meshd/meshd/meshd/routing"
)

func TestPrivateNamesAdmitOnlyPrivateClients(t *testing.T) {
	n, up := newNode(t), task(t, "up", says("up"))
	n.put(routing.State{ClosedByDefault: true, Proxies: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}, Services: []routing.Service{
		service("a", "host=admin.internal,*.lan,wiki tls=off", up),
		service("b", "host=office.internal tls=off allow=203.0.113.0/24", up),
		service("c", "host=shop.example.com tls=off", up),
	}})
	for client, private := range map[string]bool{
		"10.1.2.3": true, "100.64.0.1": true, "198.18.0.1": true, "fd00::1": true, "203.0.113.9": false, "2001:db8::1": false, "unknown": false,
	} {
		for host, want := range map[string]bool{
			"admin.internal": private, "nas.lan": private, "wiki": private, "office.internal": client == "203.0.113.9", "shop.example.com": true,
		} {
			if status, _, _ := n.get("http://"+host, "X-Forwarded-For: "+client); (status == http.StatusOK) != want {
				t.Errorf("%s for %s: got status %d, want admitted = %t", host, client, status, want)
			}
		}
	}
}

func TestPublicNamesServePlainHTTPOnlyOnRequest(t *testing.T) {
	n, up := newNode(t), task(t, "up", says("up"))
	s := routing.State{ClosedByDefault: true, Services: []routing.Service{
		service("a", "host=shop.example.com", up), service("b", "host=off.example.com tls=off", up),
		service("c", "host=optional.example.com tls=optional", up), service("d", "host=wiki.internal", up),
	}}
	for _, proxies := range [][]netip.Prefix{nil, {netip.MustParsePrefix("127.0.0.0/8")}} {
		s.Proxies = proxies
		n.put(s)
		for host, want := range map[string]bool{
			"shop.example.com": proxies != nil, "off.example.com": true, "optional.example.com": true, "wiki.internal": true,
		} {
			if status, _, _ := n.get("http://" + host); (status == http.StatusOK) != want {
				t.Errorf("%s with the proxies %v: got status %d, want served = %t", host, proxies, status, want)
			}
		}
	}
}
