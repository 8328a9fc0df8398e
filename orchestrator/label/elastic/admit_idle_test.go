package elastic

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func sleeper() *store.Service {
	s := &store.Service{}
	s.Spec.Labels, s.Spec.Mode.Replicated = map[string]string{label.Idle: "15m"}, &swarm.ReplicatedService{Replicas: new(uint64(1))}
	s.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80}, {TargetPort: 53, Protocol: "udp"}}}
	return s
}

func TestAdmitIdle(t *testing.T) {
	st, p := storetest.New()
	expect := func(s, old *store.Service, want string) {
		t.Helper()
		st.View(func(v *store.View) {
			if err := AdmitIdle(v, &s.Spec, old); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want %q", err, want)
			}
			if err := AdmitIdle(v, &s.Spec, s); err != nil || len(IdleWarnings(v, &s.Spec)) == 0 {
				t.Errorf("%s: got %v for a stored label, want only a warning", want, err)
			}
		})
	}
	storetest.Create(t, st, p, &store.Cluster{Level: store.Capability})
	expect(sleeper(), nil, "<nil>")
	for want, change := range map[string]func(*swarm.ServiceSpec){
		"such as 15m":   func(s *swarm.ServiceSpec) { s.Labels[label.Idle] = "15" },
		"1s to 2m":      func(s *swarm.ServiceSpec) { s.Labels[label.IdleWait] = "1h" },
		"runs once":     func(s *swarm.ServiceSpec) { s.Labels[label.Once] = "true" },
		"routes":        func(s *swarm.ServiceSpec) { s.Labels[label.Ranges] = "10.8.0.0/24" },
		"a job":         func(s *swarm.ServiceSpec) { s.Mode = swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}} },
		"global":        func(s *swarm.ServiceSpec) { s.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}} },
		"250 replicas":  func(s *swarm.ServiceSpec) { *s.Mode.Replicated.Replicas = 251 },
		"dnsrr":         func(s *swarm.ServiceSpec) { s.EndpointSpec.Mode = swarm.ResolutionModeDNSRR },
		"mode host":     func(s *swarm.ServiceSpec) { s.EndpointSpec.Ports[0].PublishMode = swarm.PortConfigPublishModeHost },
		"nothing could": func(s *swarm.ServiceSpec) { s.EndpointSpec.Ports = s.EndpointSpec.Ports[1:] },
		"overlay": func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "host"}}
		},
	} {
		s := sleeper()
		change(&s.Spec)
		expect(s, nil, want)
		expect(s, sleeper(), want)
	}
	n := &store.Node{}
	n.ID, n.Status.State = "n", swarm.NodeStateReady
	storetest.Create(t, st, p, n)
	expect(sleeper(), nil, "eBPF")
}
