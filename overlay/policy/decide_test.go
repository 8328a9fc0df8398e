package policy

import (
	"net/netip"
	"testing"
)

// sideOf returns an open side for the empty text.
func sideOf(t *testing.T, text string, parse func(string) ([]Rule, error)) Side {
	t.Helper()
	rules, err := parse(text)
	if err != nil && text != "" {
		t.Fatal(err)
	}
	return Side{Closed: text != "", Rules: rules}
}

func TestDecide(t *testing.T) {
	addr := netip.MustParseAddr
	restricted := []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24"), netip.MustParsePrefix("198.51.100.128/25")}
	// to has the rules of the source, and from those of the destination.
	for _, c := range []struct {
		source, destination, port, to, from string
		audit                               bool // of the source
		want                                Verdict
	}{
		{"web", "db", "80", "", "", false, Allowed},
		{"web", "db", "80", "db", "web:80", false, Allowed},
		{"web", "db", "80", "db", "none", false, Refused},
		{"web", "db", "80", "none", "web", false, Refused},
		{"web", "db", "80", "none", "", true, Audited},
		{"web", "db", "80", "none", "none", true, Refused},
		{"web", "db", "81", "db:80-81", "web:81-82", false, Allowed},
		{"web", "db", "82", "db:80-81, db:83-84", "", false, Refused},
		{"web", "db", "80/udp", "db:80", "", false, Refused},
		{"web", "db", "icmp", "db:1-65535", "", false, Refused},
		{"web", "db", "icmp", "db:icmp", "web", false, Allowed},
		{"web", "db", "80", "any", "stack/shop", false, Allowed},
		{"web", "db", "80", "stack/shop, container/db, outside, node, 0.0.0.0/0", "", false, Refused},
		{"web", "web", "80", "db", "", false, Refused},
		{"device", "db", "80", "", "device/web", false, Allowed},
		{"device", "db", "80", "", "web, device/db, stack/shop, outside, 10.160.0.4", false, Refused},
		{"web", "db", "80", "", "device/web", false, Refused},
		{"unknown", "db", "80", "", "web, outside", false, Refused},
		{"web", "server", "443", "192.0.2.0/24:443", "", false, Allowed},
		{"web", "server", "443", "a.b.example.com", "", false, Allowed},
		{"web", "server", "443", "*.example.com", "", false, Allowed},
		{"web", "server", "443", "example.com, *.a.b.example.com, *.ample.com, node, ::/0", "", false, Refused},
		{"web", "server", "443", "outside", "", false, Allowed},
		{"web", "node", "22", "outside", "", false, Refused},
		{"web", "node", "22", "node:22", "", false, Allowed},
		{"node", "db", "80", "", "outside", false, Allowed},
		{"node", "db", "80", "", "http-proxy, 192.0.2.2", false, Allowed},
		{"node", "db", "81", "", "http-proxy", false, Refused},
		{"server", "db", "80", "", "http-proxy, node, 192.0.2.2", false, Refused},
		{"web", "office", "80", "", "", false, Refused},
		{"web", "office", "80", "none", "", true, Refused},
		{"web", "office", "80", "any, outside, office.example, 198.51.100.0/24, 198.51.100.200:81", "", false, Refused},
		{"web", "office", "80", "198.51.100.128/25", "", false, Allowed},
		{"office", "db", "80", "", "", false, Allowed},
	} {
		ends := map[string]End{
			"web":     {Addr: addr("10.0.0.1"), Workload: &Workload{Kind: Service, Name: "web", Stack: "shop"}},
			"db":      {Addr: addr("198.51.100.2"), Workload: &Workload{Kind: Service, Name: "db"}}, // overlays are never restricted
			"device":  {Addr: addr("10.160.0.4"), Workload: &Workload{Kind: Device, Name: "web"}},
			"unknown": {Addr: addr("10.0.0.3")},
			"node":    {Addr: addr("203.0.113.1"), External: true, Node: true},
			"server":  {Addr: addr("192.0.2.1"), External: true, Names: []string{"a.b.example.com"}},
			"office":  {Addr: addr("198.51.100.200"), External: true, Names: []string{"office.example"}},
		}
		if w := ends[c.destination].Workload; w != nil {
			w.Policy = Policy{From: sideOf(t, c.from, ParseFrom)}.WithRoutes([]uint16{80})
		}
		if w := ends[c.source].Workload; w != nil {
			w.Policy.To, w.Policy.Audit = sideOf(t, c.to, ParseTo), c.audit
		}
		port, _ := parsePorts(c.port)
		if got := Decide(ends[c.source], ends[c.destination], port.Protocol, port.First, restricted); got.Verdict() != c.want {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}
