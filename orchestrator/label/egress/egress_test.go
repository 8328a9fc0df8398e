package egress

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func FuzzParse(f *testing.F) {
	for _, text := range []string{"", "node1", "192.0.2.10, 2001:db8::10", "192.0.2.1,192.0.2.2", "fe80::1%eth0"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		o, err := Parse(text)
		if named, listed := o.Node != "", len(o.Addrs) > 0; named && listed || (named || listed) != (err == nil) {
			t.Fatalf("%q gives %v and %v", text, o, err)
		}
		for _, a := range o.Addrs {
			if o.AddrFor(a) != a {
				t.Fatalf("%q has two addresses of one IP version", text)
			}
		}
	})
}

func TestAdmit(t *testing.T) {
	edge, address, task := &store.Node{}, &store.Address{}, &store.Task{}
	edge.ID, edge.Description.Hostname = "n1", "edge"
	address.ID, address.Addr = "a1", netip.MustParseAddr("192.0.2.10")
	task.ID, task.ServiceID, task.NodeID = "t1", "web", "n1"
	task.DesiredState, task.Status.State = swarm.TaskStateRunning, swarm.TaskStateRunning
	st, p := storetest.New()
	storetest.Create(t, st, p, &store.Cluster{Level: store.Capability}, edge, task)
	storetest.Create(t, st, p, address)
	web, onHost, hostTask := &store.Service{}, &store.Service{}, *task
	onHost.ID, hostTask.ID, hostTask.ServiceID, hostTask.NodeID, hostTask.SpecVersion = "agent", "t2", "agent", "n1", 1
	storetest.Create(t, st, p, &hostTask, &store.Spec{ServiceID: "agent", Number: 1, Template: swarm.TaskSpec{Networks: []swarm.NetworkAttachmentConfig{{Target: "host"}}}})
	web.ID, web.Spec.Labels = "web", map[string]string{label.Egress: "removed"}
	for _, c := range []struct {
		value, network string
		old            *store.Service
		want           string
	}{
		{"edge", "", nil, "<nil>"},
		{"n1", "", nil, "<nil>"},
		{"192.0.2.10", "", nil, "<nil>"},
		{"192.0.2.10,2001:db8::10", "", nil, "2001:db8::10 is not a floating address"},
		{"192.0.2.300", "", nil, "want one node"},
		{"", "", nil, "want one node"},
		{"edge,other", "", nil, "want one node"},
		{"removed", "", nil, "no node has"},
		{"removed", "", web, "<nil>"},
		{"removed", "host", web, "network host"},
		{"edge", "", onHost, "task t2 is still on network host"},
		{"edge", "", web, "<nil>"},
	} {
		spec := swarm.ServiceSpec{Annotations: swarm.Annotations{Labels: map[string]string{label.Egress: c.value}}}
		spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: c.network}}
		st.View(func(v *store.View) {
			if err := Admit(v, &spec, c.old); !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("%q on network %q: %v, want %s", c.value, c.network, err, c.want)
			}
		})
	}
}
