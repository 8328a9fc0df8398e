package certificates

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
	"github.com/meshd/meshd/test/support/eventually"
)

// A wildcard certificate is ordered with a DNS-01 challenge, and the record is removed afterwards.
func TestWildcard(t *testing.T) {
	names := certificatestest.NewDNS(t)
	n := newNode(t.TempDir())
	close(n.orderLock)
	p := n.provider(t)
	a := certificatestest.Start(t, names, 1, 1) // nothing listens on port 1
	secret := func(key string) *DNS {
		text := fmt.Sprintf(`{"provider": "rfc2136", "server": %q, "key_name": %q, "key": %q, "resolvers": [%[1]q]}`, names.Address, names.KeyName, key)
		zone := ParseDNS("zone", []byte(text), nil)
		if zone.Err != nil {
			t.Fatal(zone.Err)
		}
		return zone
	}
	p.Set(Want{ACME: a.ACME, Order: map[string]*DNS{"*.example": secret(names.Key), "*.sub.example": secret("d3Jvbmc=")}})
	eventually.True(t, "the certificate", func() bool { return p.Ready("shop.example") })
	if leaf := served(t, p, "shop.example").Leaf; leaf.VerifyHostname("other.example") != nil {
		t.Errorf("the certificate is for %s", leaf.DNSNames)
	}
	eventually.True(t, "the record is removed", func() bool { return len(names.Texts()) == 0 })
	eventually.True(t, "an error for the wrong key", func() bool { return strings.Contains(problemOf(p, "*.sub.example"), "update DNS zone example.") })
}

// delegatedZone delegates the challenges of a domain to another name, and returns the credentials for that.
func delegatedZone(t *testing.T, names *certificatestest.DNS, domain string) *DNS {
	t.Helper()
	names.Alias("_acme-challenge."+domain, "shop.acme.example")
	const text = `{"provider": "rfc2136", "server": %q, "key_name": %q, "key": %q, "resolvers": [%[1]q], "cname": "Shop.acme.example."}`
	zone := ParseDNS("zone", fmt.Appendf(nil, text, names.Address, names.KeyName, names.Key), nil)
	if zone.Err != nil {
		t.Fatal(zone.Err)
	}
	return zone
}

// A domain and its wildcard get certificates although the credentials are for another zone.
func TestDelegation(t *testing.T) {
	t.Parallel()
	names := certificatestest.NewDNS(t)
	n := newNode(t.TempDir())
	close(n.orderLock)
	p, zone := n.provider(t), delegatedZone(t, names, "shop.test")
	p.Set(Want{ACME: certificatestest.Start(t, names, 1, 1).ACME, Order: map[string]*DNS{"shop.test": zone, "*.shop.test": zone}})
	for _, host := range []string{"shop.test", "eu.shop.test"} {
		eventually.True(t, "the certificate for "+host, func() bool { return p.Ready(host) })
		leaf, v := served(t, p, host).Leaf, p.Validity(host)
		if !strings.Contains(leaf.Issuer.CommonName, "Pebble") || !v.NotBefore.Equal(leaf.NotBefore) || !v.NotAfter.Equal(leaf.NotAfter) {
			t.Errorf("%s: validity %v by %s, want %v to %v by Pebble", host, v, leaf.Issuer, leaf.NotBefore, leaf.NotAfter)
		}
	}
	eventually.True(t, "the records are removed", func() bool { return len(names.Texts()) == 0 })
}

func FuzzParseDNS(f *testing.F) {
	f.Add([]byte(`{"provider": "gandi", "bearer_token": "t", "cname": "A.example.", "resolvers": ["192.0.2.53"]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		if d := ParseDNS("zone", text, nil); d.Err == nil && (d.provider == nil || strings.ContainsAny(d.cname, "/?#* ")) {
			t.Errorf("accepted provider %v with cname %q", d.provider, d.cname)
		}
	})
}

func TestParseDNS(t *testing.T) {
	for text, want := range map[string]string{
		`{"provider": "cloudflare", "api_token": "t"}`:                       "",
		`{"provider": "gandi", "bearer_token": "t"}`:                         "",
		`{"provider": "porkbun", "api_key": "k", "api_secret_key": "s"}`:     "",
		`{"provider": "rfc2136", "server": "ns.example", "key": 1}`:          "cannot unmarshal number",
		`{"provider": "cloudflare", "api_tokn": "t"}`:                        `unknown field "api_tokn"`,
		`{"provider": "cloudflare"}`:                                         "the account is missing",
		`{"provider": "dns", "token": "t"}`:                                  `provider "dns" is none of cloudflare, gandi, porkbun, rfc2136`,
		`{"provider": "gandi", "bearer_token": "t", "resolvers": "ns.test"}`: "resolvers: ",
		`{"provider": "gandi", "bearer_token": "t", "cname": "*.example"}`:   "is no DNS name",
		`{"provider": "gandi", "bearer_token": "t", "cname": "a/b"}`:         "is no DNS name",
		"token": "JSON such as",
		"":      "secret zone has to contain JSON",
	} {
		d := ParseDNS("zone", []byte(text), nil)
		if (d.Err == nil) != (want == "") || d.Err != nil && !strings.Contains(d.Err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, d.Err, want)
		}
		if ParseDNS("zone", []byte(text), d) != d {
			t.Errorf("%s: the same text gives something else", text)
		}
	}
}
