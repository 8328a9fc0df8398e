package compose

import (
	"fmt"
	"maps"
	"strings"
	"testing"
)

func TestPortsAreNoMoreOpenThanWritten(t *testing.T) {
	t.Setenv("BIND", "10.0.0.1:1")
	for ports, want := range map[string]string{
		`["127.0.0.1:1:80", "2:80"]`:                                   "2 map[mesh.publish.1:127.0.0.1]",
		`["${BIND}:80", "${UNSET:-127.0.0.1}:1:80"]`:                   "1 map[mesh.publish.1:10.0.0.1,127.0.0.1]",
		`["[::1]:1-2:80-81/udp"]`:                                      "2 map[mesh.publish.1:::1 mesh.publish.2:::1]",
		`["0.0.0.0:1:80"]`:                                             "1 map[mesh.publish.1:0.0.0.0/0,within-default]",
		`["0.0.0.0:1:80", "[::]:1:80"]`:                                "1 map[]",
		`["127.0.0.1:1:80", "1:80"]`:                                   "1 map[]",
		`["127.0.0.1::80", "10.0.0.1:1:81"]`:                           "2 map[mesh.publish:127.0.0.1 mesh.publish.1:10.0.0.1]",
		`["127.0.0.1:1:80"], deploy: {labels: [mesh.publish=lo]}`:      "1 map[mesh.publish:lo mesh.publish.1:127.0.0.1]",
		`["0.0.0.0:1:80"], deploy: {labels: [mesh.publish=lo]}`:        "1 map[mesh.publish:lo]",
		`["127.0.0.1:1:80"], deploy: {labels: [mesh.publish=eth0]}`:    "contradicts",
		`[{host_ip: 127.0.0.1, published: 1, target: 80, mode: host}]`: "1 map[mesh.publish.1:127.0.0.1]",
		`[{host_ip: "::1", target: 80, mode: host}], networks: [own]`:  "bridge network own",
		`["127.0.0.1::80", "1:81"]`:                                    "add a number",
		`["127.0.0.1::80", "81"]`:                                      "add a number",
		`["127.0.0.1:1:53", "1:53/udp"]`:                               "same addresses",
		`["localhost:1:80"]`:                                           "invalid IP address",
	} {
		for _, head := range bothLoaders {
			spec, err := deployedWeb(t, head+"networks: {own: {driver: bridge}}\nservices: {web: {image: web, ports: "+ports+"}}")
			got := fmt.Sprint(err)
			if err == nil {
				maps.DeleteFunc(spec.Labels, func(key, _ string) bool { return !strings.HasPrefix(key, "mesh.") })
				got = fmt.Sprint(len(spec.EndpointSpec.Ports), spec.Labels)
			}
			if !strings.Contains(got, want) {
				t.Errorf("%s%s: got %s, want %s", head, ports, got, want)
			}
		}
	}
}
