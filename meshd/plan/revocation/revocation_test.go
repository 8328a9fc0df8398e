package revocation

import (
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/fields"
)

// service returns a service with ports and labels, as in "80 publish=lo", or nil for "-".
func service(name, text string) store.Object {
	if text == "-" {
		return nil
	}
	s := &store.Service{}
	s.ID, s.Spec.Name, s.Spec.Labels, s.Spec.EndpointSpec = name, name, map[string]string{}, &swarm.EndpointSpec{}
	s.Spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "net"}}
	for word := range strings.FieldsSeq(text) {
		key, value, _ := strings.Cut(word, "=")
		if port, err := strconv.Atoi(word); err == nil {
			s.Spec.EndpointSpec.Ports = append(s.Spec.EndpointSpec.Ports, swarm.PortConfig{PublishedPort: uint32(port), TargetPort: 80})
		} else if strings.HasPrefix(key, "traefik.") {
			s.Spec.Labels[key] = value
		} else {
			s.Spec.Labels["mesh."+key] = value
		}
	}
	return s
}

func cluster(key, value string) *store.Cluster {
	c := &store.Cluster{}
	c.ID, c.Spec.Labels = "cluster", map[string]string{key: value}
	return c
}

func view(t *testing.T, fn func(*store.View)) {
	s, n := store.New(), &store.Network{}
	n.ID, n.IPAMOptions = "net", &swarm.IPAMOptions{Configs: []swarm.IPAMConfig{{Subnet: netip.MustParsePrefix("10.0.1.0/24")}}}
	if err := store.Transact(t.Context(), s, s.Local(), func(tx *store.Tx) error {
		tx.Create(n)
		held := service("held", "").(*store.Service)
		held.Hold, held.PreviousSpec = &store.Hold{Serving: 1}, active(service("held", "80"))
		tx.Create(held)
		closing := service("closing", "").(*store.Service)
		closing.Endpoint.Spec = *held.PreviousSpec.EndpointSpec
		tx.Create(closing)
		tx.Create(cluster(label.Traefik, "on"))
		tx.Create(service("other", "http.host=other.example http.auth=users http.certificate=cert"))
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	s.View(fn)
}

func TestServices(t *testing.T) {
	const web, hash = "http.host=a.example ", ":{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="
	view(t, func(v *store.View) {
		check := func(old, next string, want bool) {
			if got := Find(v, []store.Event{{Old: service("s", old), New: service("s", next)}}); len(got) > 0 != want {
				t.Errorf("from %q to %q: %v, want a revocation: %v", old, next, got, want)
			}
		}
		for _, wideNarrow := range [][2]string{
			{"80", "-"}, {"80 81", "80"}, {"80 publish=lo,eth0", "80 publish=lo"}, {"80", "80 ingress=local"},
			{"egress=node1", "-"}, {"ranges=10.8.0.0/16", "ranges=10.8.0.0/24"},
			{web, "-"}, {web + "http.auth=u", "-"}, {"http.host=a.example,b.example", web}, {web, web + "http.block=true"},
			{web, web + "http.allow=10.0.0.0/8"}, {web + "http.allow=10.0.0.0/8", web + "http.allow=10.0.0.0/9"},
			{web, web + "http.auth=u"}, {web + "http.users=a" + hash + ",b" + hash, web + "http.users=a" + hash},
			{web, web + "http.client-ca=ca"}, {web, web + "http.forward-auth=login"}, {web + "http.tls=optional", web},
			{"traefik.http.middlewares.m.ipAllowList.sourceRange=10.0.0.0/8", ""},
		} {
			check(wideNarrow[0], wideNarrow[1], true)
			check(wideNarrow[1], wideNarrow[0], false)
		}
		for _, s := range []string{"80 ", web} {
			check(s, s+"publish=lo", true)
			check(s+"publish=lo", s, true)
		}
		check("80", "80 publish.80=lo", true)
		check("", "egress=node1", true)
		check(web, web+"http.admin.path=/admin http.admin.auth=u", true)
		check("-", "http.host=other.example http.path=/admin http.block=true", true)
		check("-", "http.host=other.example http.path=/api", false)
		check(web+"80 http.auth=u", web+"80 http.auth=u http.timeout=5s lb=rr", false)
		check("", "-", false)
		if got := Held(v); len(got) != 1 || got[0][0] != "service/held" {
			t.Errorf("held are %v, want one service", got)
		}
	})
}

func TestSecretsAndSwarm(t *testing.T) {
	secret := func(name, data string) *store.Secret {
		s := &store.Secret{}
		s.Spec.Name, s.Spec.Data = name, []byte(data)
		return s
	}
	view(t, func(v *store.View) {
		for i, c := range []struct {
			old, next store.Object
			want      string
		}{
			{secret("users", "a"), secret("users", "b"), "service/other"},
			{secret("users", "a"), nil, "service/other"},
			{nil, secret("users", "a"), "service/other"},
			{secret("cert", "a"), secret("cert", "b"), ""},
			{cluster(label.Traefik, "on"), cluster(label.Traefik, "off"), "swarm"},
			{cluster(label.Traefik, "off"), cluster(label.Traefik, "on"), ""},
			{cluster(label.HTTPProxies, "10.0.0.0/8"), cluster(label.HTTPProxies, ""), "swarm"},
		} {
			got := Find(v, []store.Event{{Old: c.old, New: c.next}})
			if len(got) > 0 != (c.want != "") || len(got) > 0 && !slices.Contains(got[0].Names, c.want) {
				t.Errorf("case %d: %v, want %q", i, got, c.want)
			}
		}
		if got := Find(v, nil); len(got) != 2 || got[0].Names != nil || got[1].Names[0] != "service/closing" {
			t.Errorf("after missed commits: %v, want a doubt about all services, and the port that is still open", got)
		}
	})
}

// A new field of a route is either a guard, or listed here.
func TestEveryGuardNarrows(t *testing.T) {
	fields.Compared(t, func(a, b route.Route) bool { return maps.Equal(a.Guards(), b.Guards()) || !stricter(a, b) }, strings.Fields(`
		Name Hosts Redirects Path Match Strip Port Protocol Plain Certificate DNS MaxBody Timeout Rate Headers Compress Sticky Weighted
		Weight Health OptionalTLS TaskTLS RedirectRules Redirect Rewrites AddPrefix RequestHeaders RemoveRequestHeaders RemoveHeaders
		ForwardAuthHeaders AuthServer`)...)
}
