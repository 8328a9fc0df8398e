package plan

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/overlay/policy"
)

func TestCallees(t *testing.T) {
	in := fixture()
	if out := Compile(in); out.Callees != nil || out.Callers != nil {
		t.Errorf("without the label: %v, %v", out.Callees, out.Callers)
	}
	s := &in.Networks[1].Services[0]
	s.Labels = map[string]string{label.Protocol: "80/http", label.Locality: "node", label.Affinity: "1m", label.Weight: "node.hostname:*=3"}
	s.Held, in.Dead = true, map[string]bool{"b": true}
	want := []routing.Callee{{
		ID: "s1", Name: "web", VIP: s.VIPs[0], Protocols: map[uint16]string{80: "http"},
		Ejection: routing.Ejection(defaultEjection()), Affinity: time.Minute, Held: true,
		Tasks: []routing.CalledTask{
			{Addr: addr("10.0.1.11"), Task: routing.Task{ID: "t1", Name: "web.1.t1", Weight: 3, Local: true}},
			{Addr: addr("10.0.1.12"), Task: routing.Task{ID: "t2", Name: "web.2.t2", Weight: 3, Draining: true, Distant: true}},
		},
	}}
	out := Compile(in)
	if !reflect.DeepEqual(out.Callees, want) {
		t.Errorf("callees %+v, want %+v", out.Callees, want)
	}
	for _, s := range out.IPVS.Services {
		if s.ByPacket == s.Published() {
			t.Errorf("%s: ByPacket = %t", s.Key, s.ByPacket)
		}
	}
}

func TestCallersHaveWhatNetworksAndPolicyAllow(t *testing.T) {
	in := fixture()
	expect := func(when, want string) {
		t.Helper()
		var got string
		for _, c := range Compile(in).Callers {
			got += fmt.Sprint(c.Calls)
		}
		if got != want {
			t.Errorf("%s: calls %s, want %s", when, got, want)
		}
	}
	s, task := &in.Networks[1].Services[0], &in.Tasks[0].Task
	rules, _ := policy.ParseFrom("web:80")
	task.ServiceID, s.Labels, s.Policy.From = "s1", map[string]string{label.Protocol: "90/grpc,80/http"}, policy.Side{Closed: true, Rules: rules}
	expect("own service", "[10.0.1.2:80]")
	in.Networks[1].Endpoints[0].Workload = &policy.Workload{ID: "t1", Kind: policy.Container, Name: "shell"}
	expect("with an identity of its own", "")
	s.Policy.Audit = true
	expect("audit", "[10.0.1.2:80 10.0.1.2:90]")
	task.NetworksAttachments = task.NetworksAttachments[:1]
	expect("on other networks", "")
}
