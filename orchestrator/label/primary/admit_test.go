package primary

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

var values = map[string]string{
	"http://:8008/primary":        "{http://localhost:8008/primary 8008 []}",
	" https://127.0.0.1:1/?a=b ":  "{https://localhost:1/?a=b 1 []}",
	"./is-primary -h localhost:1": "{ 0 [./is-primary -h localhost:1]}",
	"redis-cli role | grep ^m":    "{ 0 [/bin/sh -c redis-cli role | grep ^m]}",
	"http://db:8008/primary":      "no host", ":8008/primary": "no host", "localhost:8008": "no host", "http//:8008": "no host",
	"http://:0/": "no host", "http://:65536/": "no host", "tcp://:5432": "no host", "True": "takes a check", " ": "takes a check",
}

func FuzzParse(f *testing.F) {
	for value := range values {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		c, err := Parse(value)
		if got := fmt.Sprint(c, err); !strings.Contains(got, values[value]) {
			t.Errorf("got %s, want %s", got, values[value])
		}
		if u, invalid := url.Parse(c.URL); err == nil && len(c.Command) == 0 && (invalid != nil || u.Hostname() != "localhost") {
			t.Errorf("%q is neither a command nor a URL of the task: %+v", value, c)
		}
	})
}

func TestAdmit(t *testing.T) {
	state, _ := storetest.New()
	for want, change := range map[string]func(*swarm.ServiceSpec){
		"has no clients": func(s *swarm.ServiceSpec) { s.Mode.GlobalJob = &swarm.GlobalJob{} },
		label.Protocol:   func(s *swarm.ServiceSpec) { s.Labels[label.Protocol] = "80/http" },
		label.Idle:       func(s *swarm.ServiceSpec) { s.Labels[label.Idle] = "1m" },
		label.Scale:      func(s *swarm.ServiceSpec) { s.Labels[label.Scale] = "1..3" },
		"dnsrr":          func(s *swarm.ServiceSpec) { s.EndpointSpec = &swarm.EndpointSpec{Mode: swarm.ResolutionModeDNSRR} },
		"another network": func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "host"}}
		},
		"<nil>": func(*swarm.ServiceSpec) {},
	} {
		s := swarm.ServiceSpec{Annotations: swarm.Annotations{Labels: map[string]string{label.Primary: "./check"}}}
		change(&s)
		state.View(func(v *store.View) {
			if err := Admit(v, &s); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		})
	}
}
