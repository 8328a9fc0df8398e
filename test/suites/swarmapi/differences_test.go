package swarmapi

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/meshd/meshd/test/suites/engineapi"
	"github.com/meshd/meshd/test/support/labtest"
	"github.com/meshd/meshd/test/support/need"
)

const missing = "<missing>"

// difference is a field, such as "task: .Status.State", with its values in Docker Swarm and in meshd.
type difference struct{ path, swarm, meshd string }

func (d difference) String() string {
	return fmt.Sprintf("%s: swarm %q, meshd %q", d.path, d.swarm, d.meshd)
}

// field returns the path without the step, which groups the report.
func (d difference) field() string {
	if step, field, _ := strings.Cut(d.path, ": "); field != "status" {
		return field + " " + step[strings.LastIndex(step, " ")+1:]
	}
	return d.path
}

// known has the differences of each row in the manual's table, as patterns for difference.String.
var known = map[string][]string{
	"sizes of networks": {
		`: swarm "<IPv4>/24", meshd "<IPv4>/1[68]"`, `IPPrefixLen: swarm "24", meshd "1[68]"`, `SubnetSize:`, `\.Status\.IPAM`,
	},
	"the network `ingress`": {
		`\.Networks\.ingress\.(Gateway|\w*IPv6|IPAMConfig\.IPv6)`, `\.Network\.(Spec\.)?(IPAMOptions\.Configs|IPv6Enabled).*swarm "<missing>"`,
	},
	"a task without a network": {`task: \.NetworkSettings\.Networks\.(bridge\..*meshd|ingress\..*swarm) "<missing>"`},
	"containers of a network":  {`\.Containers\.lb-`, `\.Peers\[\d\]\.Name`},
	"defaults": {
		`Config\.FailureAction: swarm "pause", meshd "<missing>"`, `Config\.Order: swarm "stop-first", meshd "(|start-first)"`,
		`MaxAttempts: swarm "0", meshd "<missing>"`, `\.Ports\[\d\]\.IP: swarm "", meshd "<missing>"`,
		`Ulimits: swarm "\[\]", meshd "<nil>"`, `Labels: swarm "<nil>", meshd "map\[\]"`,
		`\.(Endpoint\.Spec|EndpointSpec)(: swarm "map\[\]"|\.Mode: swarm "<missing>", meshd "vip")`,
		`\.Network\.Spec\.IPAMOptions\.Configs\[\d\]\.Gateway: .*meshd "<missing>"`,
		`task: \.Spec\.Runtime: swarm "<missing>"`, `with defaults: .*\.Resources(\.(Limits|Reservations))?: `,
		`\.Network\.Spec\.(IPAMOptions\.Driver|DriverConfiguration)(\.Name)?: swarm "(<missing>|map\[\])"`,
	},
	"local images": {`\.Image: swarm "meshd/sample:latest", meshd "(meshd/sample.*sha256|meshd-)`, `\.LocalImage`},
	"a container's networks": {`\.NetworkMode: swarm "(<front>|bridge)", meshd "(front|ingress)"`,
		`(created|stopped) container: .*\.IPAMConfig(: swarm "<nil>"|\.IPv[46]Address: swarm "<missing>")`,
		`created container: .*\.(NetworkID: swarm ""|DNSNames)`,
	},
	"ports on internal networks": {`^internal .*\.Ports`},
	"the container of a task": {
		`container of a task: \.(Config\.(Labels\.mesh\.|StopTimeout|ExposedPorts)|HostConfig\.(LogConfig\.Config|Mounts)|Mounts)`,
		`container of a task: .*\.(Aliases|DNSNames)`,
	},
	"nodes": {
		`\.Engine\.(Labels\.mesh\.|Plugins\.(Mesh\.|Network\.meshd))`, `HeartbeatPeriod: swarm "5000000000", meshd "1000000000"`,
		`Addr: swarm "<IPv4>:2377", meshd "<IPv4>:2378"`,
	},
	"errors": {`^new network on a worker: status: swarm "403.*meshd "503`},
}

func (d difference) isKnown() bool {
	for _, patterns := range known {
		if regexp.MustCompile(strings.Join(patterns, "|")).MatchString(d.String()) {
			return true
		}
	}
	return false
}

func differences(swarm, meshd map[string]string) (all []difference) {
	paths := slices.Concat(slices.Collect(maps.Keys(swarm)), slices.Collect(maps.Keys(meshd)))
	value := func(seen map[string]string, path string) string {
		if v, found := seen[path]; found {
			return v
		}
		return missing
	}
	for _, path := range slices.Compact(slices.Sorted(slices.Values(paths))) {
		d := difference{path, value(swarm, path), value(meshd, path)}
		step, field, _ := strings.Cut(path, ": ")
		same := d.swarm == d.meshd
		if field == "status" {
			same = d.swarm[:min(3, len(d.swarm))] == d.meshd[:min(3, len(d.meshd))]
		} else if swarm[step+": status"] != meshd[step+": status"] { // that is the difference
			continue
		}
		if !same && !d.isKnown() {
			all = append(all, d)
		}
	}
	return all
}

func TestManualHasDifferences(t *testing.T) {
	manual, err := os.ReadFile(need.Path("docs/differences.md"))
	labtest.Must(t, err)
	_, table, _ := strings.Cut(string(manual), "\n## Differences from Swarm")
	rows := slices.Concat(slices.Collect(maps.Keys(known)), engineapi.Rows)
	for _, row := range rows {
		if !strings.Contains(table, "\n| "+row+" |") {
			t.Errorf("the manual has no row %q", row)
		}
	}
	if n := strings.Count(table, "\n| ") - 1; n != len(rows) {
		t.Errorf("the manual has %d rows, and the tests know %d", n, len(rows))
	}
}
