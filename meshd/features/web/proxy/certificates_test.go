package proxy

import (
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/routing"
)

// Certificates are ordered only for names that the CA can issue them for.
func TestOrderedNames(t *testing.T) {
	s := routing.State{HTTPS: []string{":443"}, Secrets: map[string][]byte{
		"zone": []byte(`{"provider": "gandi", "bearer_token": "t"}`), "bad": []byte("token"),
	}, Services: []routing.Service{
		service("a", "host=shop.example.com,*.shop.example.com,localhost"),
		service("b", "host=*.dns.example.com dns=zone"),
		service("c", "host=*.bad.example.com dns=bad"),
		service("d", "host=plain.example.com tls=off"),
		service("e", "host=shop.example.com path=/api dns=zone"),
	}}
	for directory, want := range map[string]string{
		"":               "shop.example.com localhost *.dns.example.com",
		routing.Internal: "shop.example.com *.shop.example.com localhost *.dns.example.com",
	} {
		s.ACME.Directory = directory
		v := newView(s, nil)
		for name := range strings.FieldsSeq(want) {
			if _, ok := v.want.Order[name]; !ok {
				t.Errorf("authority %q: none for %s", directory, name)
			}
		}
		if len(v.want.Order) != len(strings.Fields(want)) || v.want.Order["shop.example.com"] == nil {
			t.Errorf("authority %q: certificates for %v, want %s, the first one by its DNS zone", directory, v.want.Order, want)
		}
		var problems strings.Builder
		for _, p := range v.problems {
			problems.WriteString(p.Name + ": " + p.Text + "\n")
		}
		if !strings.Contains(problems.String(), "c: *.bad.example.com gets no certificate: secret bad has to contain JSON") ||
			strings.Contains(problems.String(), "a: *.shop.example.com gets no certificate: a wildcard needs") != (directory == "") {
			t.Errorf("authority %q: problems:\n%s", directory, problems.String())
		}
	}
}
