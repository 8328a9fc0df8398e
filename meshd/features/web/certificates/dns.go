package certificates

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/caddyserver/certmagic"
	"github.com/libdns/cloudflare"

	"github.com/meshd/meshd/meshd/routing/route"
)

// DNS holds the credentials for a DNS zone, read from a service's secret. They enable the DNS-01 challenge, in which the CA
// checks a record in the zone instead of connecting to a node. It is the only challenge that works for wildcards and for names
// that do not resolve to the nodes.
type DNS struct {
	text     []byte
	provider certmagic.DNSProvider
	// resolvers are used to find the zone and to check that a record has propagated. The default is the node's resolvers and the
	// zone's authoritative servers.
	resolvers []string
	// cname is the name to which the hosts delegate their challenges, or empty. It is not looked up, because a wildcard CNAME
	// record also answers for _acme-challenge, and usually leads to a zone that the credentials cannot change.
	cname string
	// Err is why the secret cannot be used.
	Err error
}

// dnsProviders returns the supported providers by name. The account fields of a secret are decoded into one of them.
func dnsProviders() map[string]certmagic.DNSProvider {
	return map[string]certmagic.DNSProvider{
		"cloudflare": new(cloudflare.Provider),
		"gandi":      new(gandiDNS),
		"porkbun":    new(porkbun),
		"rfc2136":    new(dnsUpdate),
	}
}

// ParseDNS parses the credentials in a secret. It returns earlier if the text is unchanged.
func ParseDNS(secret string, text []byte, earlier *DNS) *DNS {
	if earlier != nil && bytes.Equal(earlier.text, text) {
		return earlier
	}
	d := &DNS{text: text}
	if err := d.parse(); err != nil {
		d.Err = fmt.Errorf(`secret %s has to contain JSON such as {"provider": "cloudflare", "api_token": "..."}: %w`, secret, err)
	}
	return d
}

func (d *DNS) parse() error {
	fields := map[string]json.RawMessage{}
	if err := json.Unmarshal(d.text, &fields); err != nil {
		return err
	}
	var provider string
	for field, into := range map[string]any{"provider": &provider, "resolvers": &d.resolvers, "cname": &d.cname} {
		if value, ok := fields[field]; ok {
			if err := json.Unmarshal(value, into); err != nil {
				return fmt.Errorf("%s: %w", field, err)
			}
			delete(fields, field)
		}
	}
	if d.cname != "" {
		name, err := route.ParseHost(d.cname)
		if err != nil || strings.HasPrefix(name, "*") {
			return fmt.Errorf("cname %q is no DNS name such as shop.acme.example.net", d.cname)
		}
		d.cname = name
	}
	all := dnsProviders()
	if d.provider = all[provider]; d.provider == nil {
		var names []string
		for name := range all {
			names = append(names, name)
		}
		slices.Sort(names)
		return fmt.Errorf("provider %q is none of %s", provider, strings.Join(names, ", "))
	}
	if len(fields) == 0 {
		return errors.New("the account is missing")
	}
	account, err := json.Marshal(fields)
	if err != nil {
		return err
	}
	strict := json.NewDecoder(bytes.NewReader(account))
	strict.DisallowUnknownFields()
	return strict.Decode(d.provider)
}
