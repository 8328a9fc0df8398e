package proxy

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/caddyserver/certmagic"

	"github.com/meshd/meshd/meshd/features/web/certificates"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label"
)

// parsed caches parsed secrets by name. A secret is parsed again only if it changes.
type parsed struct {
	certificates map[string]*certificates.Own
	zones        map[string]*certificates.DNS
}

// addCertificates decides which certificate each host name gets.
func (v *view) addCertificates(before parsed) {
	v.secrets = parsed{map[string]*certificates.Own{}, map[string]*certificates.DNS{}}
	v.want = certificates.Want{
		ACME: v.state.ACME, Binding: v.state.Secrets[v.state.ACME.Binding], HTTPPort: portOf(v.state.HTTP), HTTPSPort: portOf(v.state.HTTPS),
		Own: map[string]*certificates.Own{}, Order: map[string]*certificates.DNS{},
	}
	if len(v.state.HTTPS) == 0 {
		return
	}
	// If a host name has several routes, one with DNS credentials decides how the certificate is ordered.
	orders := map[string]*target{}
	for p := range v.table.Places() {
		for _, t := range v.places[p].targets {
			switch {
			case t.Plain, p.Host == route.AnyHost:
			case t.Certificate != "":
				v.addOwn(p.Host, t, before)
			case orders[p.Host] == nil, orders[p.Host].DNS == "" && t.DNS != "":
				orders[p.Host] = t
			}
		}
	}
	for _, host := range slices.Sorted(maps.Keys(orders)) {
		if certificates.Find(v.want.Own, host) == nil {
			v.addOrder(host, orders[host], before)
		}
	}
}

// addOwn adds a service's user-supplied certificate for a host name.
func (v *view) addOwn(host string, t *target, before parsed) {
	o := v.secrets.certificates[t.Certificate]
	if o == nil {
		o = certificates.ParseOwn(t.Certificate, v.state.Secrets[t.Certificate], before.certificates[t.Certificate])
		v.secrets.certificates[t.Certificate] = o
	}
	if o.Err != nil {
		v.report(t, o.Err.Error())
		return
	}
	if !o.IsFor(strings.Replace(host, "*", "any", 1)) {
		v.report(t, fmt.Sprintf("the certificate in secret %s is not for %s", t.Certificate, host))
	}
	if v.want.Own[host] == nil {
		v.want.Own[host] = o
	}
}

// addOrder adds a host name to the certificates to order, or reports why it cannot get one.
func (v *view) addOrder(host string, t *target, before parsed) {
	if t.DNS != "" {
		zone := v.secrets.zones[t.DNS]
		if zone == nil {
			zone = certificates.ParseDNS(t.DNS, v.state.Secrets[t.DNS], before.zones[t.DNS])
			v.secrets.zones[t.DNS] = zone
		}
		if zone.Err != nil {
			v.report(t, fmt.Sprintf("%s gets no certificate: %v", host, zone.Err))
			return
		}
		v.want.Order[host] = zone
		return
	}
	switch directory := v.state.ACME.Directory; {
	case strings.HasPrefix(host, "*.") && !certificates.IsInternal(v.state.ACME, host) && directory != routing.Off:
		v.report(t, fmt.Sprintf("%s gets no certificate: a wildcard needs the label %s or %s", host, label.HTTPDNS, label.HTTPCertificate))
	case certificates.IsPublic(v.state.ACME) && certmagic.SubjectIsIP(host):
		v.report(t, fmt.Sprintf("%s is served without HTTPS: it is an address, not a name; bring a certificate with the label %s, or say %s=off", host, label.HTTPCertificate, label.HTTPTLS))
	default:
		v.want.Order[host] = nil
	}
}

// checkPorts tells the certificate provider whether challenges can arrive. One free port is enough. The caller must hold p.mu.
func (p *Proxy) checkPorts() {
	holder := ""
	for b, l := range p.listeners {
		switch service := p.view.Load().state.Published[uint16(portOf([]string{b.Address}))]; {
		case service != "":
			holder = "service " + service
		case l.tcp != nil:
			p.certs.SetPortHolder("")
			return
		case holder == "":
			holder = "another program"
		}
	}
	if holder != "" {
		p.certs.SetPortHolder(holder)
	}
}

// handleCommand runs a command that changes certificates.
func (p *Proxy) handleCommand(w http.ResponseWriter, r *http.Request) {
	var args routing.Arguments
	err := json.NewDecoder(r.Body).Decode(&args)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	var out []routing.Outcome
	switch r.PathValue("command") {
	case routing.Renew:
		out, err = p.certs.Renew(r.Context(), args.Host)
	case routing.Import:
		out, err = p.certs.Import(r.Context(), []byte(args.PEM))
	case routing.RotateRoot:
		out, err = p.certs.RotateRoot(r.Context())
	default:
		http.NotFound(w, r)
		return
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	_ = json.NewEncoder(w).Encode(out)
}
