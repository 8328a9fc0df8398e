package observe

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/meshd/meshd/overlay/policy"
)

// fakePolicy is a node on which the client has resolved pay.example, and may resolve the other names below example.
type fakePolicy struct {
	state policy.State
	err   error
}

func (f fakePolicy) Index() *policy.Index { return policy.NewIndex(f.state) }
func (f fakePolicy) Err() error           { return f.err }

func (fakePolicy) Names(_ *policy.Workload, a netip.Addr) []string {
	return map[netip.Addr][]string{at("192.0.2.80"): {"pay.example"}}[a]
}

func (fakePolicy) Addrs(_ netip.Addr, name string) []netip.Addr {
	return map[string][]netip.Addr{"pay.example": {at("192.0.2.80")}}[name]
}

func (fakePolicy) Allows(_ netip.Addr, name string) (bool, bool) {
	return strings.HasSuffix(name, ".example"), true
}

func TestTraceNamesTheRule(t *testing.T) {
	side := func(list string) policy.Side {
		rules, _ := policy.ParseTo(list)
		return policy.Side{Closed: true, Rules: rules}
	}
	web := policy.Policy{From: side("client:85-99, client:53/udp")}
	p := fakePolicy{state: policy.State{
		IngressVNI: 4096, Nodes: []netip.Addr{at("198.18.0.1"), at("198.18.0.2")}, Restricted: []netip.Prefix{netip.MustParsePrefix("203.0.113.0/24")},
		Workloads: []*policy.Workload{
			{Kind: policy.Service, Name: "web", Policy: web, Addresses: []policy.Address{{VNI: 4097, Addr: at("10.0.1.2")}}},
			{
				Kind: policy.Service, Name: "client", Policy: policy.Policy{To: side("web:80-90, web:53/udp, *.example:443, node:8080")},
				Addresses: []policy.Address{{VNI: 4097, Addr: at("10.0.1.13")}, {VNI: 4096, Addr: at("10.255.0.13")}},
			},
		},
	}}
	f := twoNodes()
	f.view.Networks[0].Services[0].Policy = web
	f.policy = p
	o := f.observer(t)
	for _, c := range []struct {
		to, says string
		reaches  bool
	}{
		{"web:85", "mesh.allow.from of web allows it by the rule client:85-99", true},
		{"web:80", "add client:80 to mesh.allow.from of web", false},
		{"web:53/udp", "by the rule web:53/udp", true},
		{"web:icmp", "add web:icmp to mesh.allow.to of client", false},
		{"web", "only some ports", true},
		{"pay.example:443", "by the rule *.example:443", true},
		{"new.example:443", "only the rules are checked", true},
		{"new.example:80", "add new.example:80", false},
		{"other.test:443", "the lookup is refused", false},
		{"192.0.2.81", "add 192.0.2.81 to", false},
		{"203.0.113.1:22", "restricted range 203.0.113.0/24", false},
		{"node2:8080", "add node:80 to mesh.allow.from of web", false},
		{"node1:8080", "add 10.255.0.13:80 to mesh.allow.from of web", false},
	} {
		tr, err := o.Trace(t.Context(), "client.1", c.to)
		if err != nil || tr.Reaches != c.reaches || !strings.Contains(fmt.Sprint(tr.Steps), c.says) {
			t.Errorf("got %+v, %v; want %+v", tr, err, c)
		}
	}
}

func TestPolicyIsObserved(t *testing.T) {
	f := twoNodes()
	f.policy.err = errBroken
	o := f.observer(t)
	o.Record.Lookup(&policy.Workload{Kind: policy.Service, Name: "web"}, "a.example", true)
	check, _ := o.compare(t.Context())
	got := fmt.Sprint(scrape(t, o.Metrics()), check, o.recentRefusals())
	for _, want := range []string{`policy_denied_total{from="web",to="(outside)",verdict="refused"} 1`, "\nmeshd_policy_failing 1", "in force broken", "a.example"} {
		if !strings.Contains(got, want) {
			t.Errorf("metrics, check and activity lack %q", want)
		}
	}
}
