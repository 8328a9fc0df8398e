package policy

import "testing"

func TestWithRoutes(t *testing.T) {
	p := Policy{From: sideOf(t, "a, http-proxy, 192.0.2.1:80", ParseFrom)}
	for want, got := range map[string]Policy{
		"a, http-proxy:80, http-proxy:81, outside:81, 192.0.2.1:80": p.WithRoutes([]uint16{80, 81}),
		"a, 192.0.2.1:80":             p.WithRoutes(nil),
		"a, http-proxy, 192.0.2.1:80": p,
	} {
		if Format(got.From.Rules) != want {
			t.Errorf("got %v, want %s", got.From.Rules, want)
		}
	}
}

func TestEqual(t *testing.T) {
	closed, open := Side{Closed: true}, Side{Rules: []Rule{{}}}
	all := []Policy{{}, {Audit: true}, {From: closed}, {To: closed}, {From: open}, {To: open}}
	for i, p := range all {
		for j, q := range all {
			if p.Equal(q) != (i == j) {
				t.Errorf("Equal is wrong for %+v and %+v", p, q)
			}
		}
	}
}
