package main

import (
	"net/http"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
)

func TestServiceListShowsAddresses(t *testing.T) {
	var s swarm.Service
	s.Spec.Labels = map[string]string{"mesh.publish.82": "lo", "mesh.publish.83": "eth1, 2001:db8::1"}
	for port := uint32(80); port < 84; port++ {
		s.Endpoint.Ports = append(s.Endpoint.Ports, swarm.PortConfig{Protocol: "tcp", PublishedPort: port, TargetPort: port, PublishMode: "ingress"})
	}
	t.Setenv(client.EnvOverrideHost, "unix://"+string(clitest.Daemon(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.52")
		clitest.Answer([]swarm.Service{s})(w, r)
	})))
	const want = "*:80-81->80-81/tcp, 127.0.0.1:82->82/tcp, [2001:db8::1]:83->83/tcp, eth1:83->83/tcp\n"
	for _, command := range []string{"service ls", "stack services shop", "service ls --format {{.Ports}}"} {
		if out, errs, err := meshctlHere(t, "", strings.Fields(command)...); !strings.HasSuffix(out, want) {
			t.Errorf("%s prints\n%s%s%v\nwant %s", command, out, errs, err, want)
		}
	}
}
