package spec

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/meshd/routing/traefik"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/store"
)

// checkHTTP returns an error if the labels of a spec for HTTP are wrong, name a secret that does not exist, or ask for a host and path that
// another service has. Labels that the stored service has, too, are not checked again, so that a stored conflict prevents no update.
func checkHTTP(v *store.View, s *swarm.ServiceSpec, selfID string, translated map[string]traefik.Result) error {
	if !label.AsksHTTP(s.Labels) {
		return nil
	}
	stored := v.Service(selfID)
	if stored != nil && maps.Equal(plan.HTTPLabels(stored.Spec.Labels), plan.HTTPLabels(s.Labels)) {
		return nil
	}
	if err := checkRoutes(plan.HTTPLabels(s.Labels)); err != nil {
		return err
	}
	for _, name := range route.Secrets(s.Labels) {
		known := v.Visible()
		if stored != nil && slices.Contains(route.Secrets(stored.Spec.Labels), name) { // an admin may have named one that the user does not see
			known = v
		}
		if !slices.ContainsFunc(known.Secrets(), func(o *store.Secret) bool { return o.Spec.Name == name }) {
			return fault.Invalid("secret %s, which a label %s... names, does not exist", name, label.HTTP)
		}
	}
	const self = "~" // sorts after all IDs
	services := []routing.Service{{ID: self, Name: s.Name, Labels: s.Labels, Created: time.Unix(1<<40, 0)}}
	rivals := byHost.Find(v, hostsOf(s.Labels)...)
	if len(translated) > 0 {
		rivals = v.Services()
	}
	for _, o := range rivals {
		if o.ID != selfID && label.AsksHTTP(o.Spec.Labels) {
			labels := o.Spec.Labels
			if r, ok := translated[o.Spec.Name]; ok { // a router of s may take a path from o
				labels = r.Labels
			}
			services = append(services, routing.Service{ID: o.ID, Name: o.Spec.Name, Labels: labels, Created: o.CreatedAt})
		}
	}
	for _, p := range route.NewTable(services).Problems() {
		if p.Service == self {
			return fault.Invalid("%s", p.Text)
		}
	}
	return nil
}

var byHost = store.IndexServices("host", func(s *store.Service) []string { return hostsOf(s.Spec.Labels) })

// hostsOf returns the host names that routes serve or redirect.
func hostsOf(labels map[string]string) (hosts []string) {
	if label.AsksHTTP(labels) {
		routes, _ := route.Parse(labels) // invalid ones are not served
		for _, r := range routes {
			hosts = append(append(hosts, r.Hosts...), r.Redirects...)
		}
	}
	return hosts
}

// checkRoutes returns an error if the labels of routes are invalid.
func checkRoutes(labels map[string]string) error {
	routes, err := route.Parse(labels)
	if err != nil {
		return fault.Invalid("%v", err)
	}
	for _, r := range routes {
		if r.Publish == "" {
			continue
		}
		if err := cmp.Or(plan.CheckPublishCount(label.Publish, r.Publish), plan.CheckAddresses(r.Publish)); err != nil {
			return fault.Invalid("label %s=%s: %v", label.HTTPPublish, r.Publish, err)
		}
		if publish.ToDevices(r.Publish) && slices.ContainsFunc(r.Hosts, func(host string) bool { return strings.Contains(host, "*") }) {
			return fault.Invalid("label %s=%s: devices cannot resolve a wildcard; list the host names", label.HTTPPublish, r.Publish)
		}
	}
	return nil
}

// HTTPWarnings names labels for Traefik that are not understood, and the services that publish the ports of HTTP, so that clients reach them
// and not this one by host name.
func HTTPWarnings(v *store.View, s *swarm.ServiceSpec) []string {
	translated := translate(v, s)[s.Name]
	out := translated.Problems
	if !label.AsksHTTP(s.Labels) && !label.AsksHTTP(translated.Labels) {
		return append(out, takenPorts(v, s)...)
	}
	routes, _ := route.Parse(plan.HTTPLabels(s.Labels))
	for _, o := range byPort.Find(v, "80", "443") {
		for _, p := range o.Endpoint.Ports {
			if !slices.Contains([]uint32{80, 443}, p.PublishedPort) || p.Protocol != network.TCP {
				continue
			}
			where, limited := publish.List(o.Active().Labels, p.PublishedPort)
			if len(routes) > 0 && !slices.ContainsFunc(routes, func(r route.Route) bool { return !publish.Disjoint(r.Publish, where) }) {
				continue
			}
			if limited {
				where = " on " + where
			}
			out = append(out, fmt.Sprintf("service %s publishes port %d%s: as long as it does, clients of that port reach it, and none by host name", o.Spec.Name, p.PublishedPort, where))
		}
	}
	return out
}

// takenPorts warns a service that takes a port of HTTP from the routes of others.
func takenPorts(v *store.View, s *swarm.ServiceSpec) (out []string) {
	routed := func(o *store.Service) bool {
		return o.Spec.Name != s.Name && label.AsksHTTP(label.WithoutTranslated(o.Spec.Labels))
	}
	for _, p := range cmp.Or(s.EndpointSpec, &swarm.EndpointSpec{}).Ports {
		if p.PublishedPort != 80 && p.PublishedPort != 443 || p.Protocol != network.TCP {
			continue
		}
		if _, limited := publish.List(s.Labels, p.PublishedPort); !limited && slices.ContainsFunc(v.Services(), routed) {
			out = append(out,
				fmt.Sprintf("service %s publishes port %d, so no service gets requests by its host name there", s.Name, p.PublishedPort))
		}
	}
	return out
}

// validateHTTP checks the labels of a swarm that say who issues certificates, and which proxies are trusted.
func validateHTTP(labels map[string]string) error {
	switch v := label.Value(labels, label.ACME); v {
	case "", routing.Internal, routing.Off:
	default:
		if u, err := url.Parse(v); err != nil || u.Scheme != "https" || u.Host == "" {
			return fault.Invalid("label %s=%s: must be the https URL of an ACME directory, %s or %s", label.ACME, v, routing.Internal, routing.Off)
		}
	}
	if _, err := route.ParseNetworks(labels[label.HTTPProxies]); err != nil {
		return fault.Invalid("label %s=%s: %v", label.HTTPProxies, labels[label.HTTPProxies], err)
	}
	if roots := labels[label.ACMERoots]; roots != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(roots)) {
		return fault.Invalid("label %s: has no PEM certificate", label.ACMERoots)
	}
	return nil
}
