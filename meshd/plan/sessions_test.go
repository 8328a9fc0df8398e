package plan

import (
	"fmt"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// withUDPPorts returns an input with services that each have two tasks and publish some UDP ports.
func withUDPPorts(services, ports int, labels map[string]string) Input {
	in := fixture()
	mesh := &in.Networks[0]
	for i := range services {
		s := protocol.Service{ID: fmt.Sprint("udp", i), Name: fmt.Sprint("udp", i), Labels: labels}
		for p := range ports {
			s.Ports = append(s.Ports, swarm.PortConfig{PublishedPort: uint32(10_000 + i*ports + p), TargetPort: 53, Protocol: "udp"})
		}
		mesh.Services = append(mesh.Services, s)
		for _, e := range mesh.Endpoints[:2] {
			e.TaskID, e.ServiceID = s.ID+e.TaskID, s.ID
			mesh.Endpoints = append(mesh.Endpoints, e)
		}
	}
	return in
}

func TestPublishedUDPPortsAreHashedByDefault(t *testing.T) {
	for _, c := range []struct {
		label, value string
		ports        int
		algorithm    ipvs.Algorithm
		table        ipvs.Table
	}{
		{"other", "", 1, ipvs.Maglev, ipvs.SmallTable},
		{"other", "", 16, ipvs.Maglev, ipvs.SmallTable},
		{"other", "", 10_000, ipvs.Maglev, ipvs.NoTable},
		{"mesh.lb.locality", "node", 1, ipvs.Maglev, ipvs.SmallTable},
		{"mesh.lb", "random2", 1, ipvs.Random2, ipvs.DefaultTable},
		{"mesh.lb", "maglev", 20, ipvs.Maglev, ipvs.DefaultTable},
		{"mesh.lb.affinity", "1m", 1, "", ipvs.DefaultTable},
	} {
		for _, s := range Compile(withUDPPorts(1, c.ports, map[string]string{c.label: c.value})).IPVS.Services {
			if s.Protocol != ipvs.UDP && (s.Algorithm != "" || s.Table != ipvs.DefaultTable) {
				t.Fatalf("%s has algorithm %q and table %d, want the defaults", s.Key, s.Algorithm, s.Table)
			}
			if s.Protocol == ipvs.UDP && (s.Algorithm != c.algorithm || s.Table != c.table) {
				t.Fatalf("%+v: got algorithm %q and table %d", c, s.Algorithm, s.Table)
			}
		}
	}
}

func TestTablesOfManyServicesAreBounded(t *testing.T) {
	slots := 0
	for _, s := range Compile(withUDPPorts(3000, 10, nil)).IPVS.Services {
		if s.Protocol == ipvs.UDP && (s.Algorithm != ipvs.Maglev || s.Table == ipvs.DefaultTable) {
			t.Fatalf("%s has algorithm %q and table %d, want a bounded hash", s.Key, s.Algorithm, s.Table)
		}
		slots += s.Table.Size()
	}
	if slots > maxHashSlots || slots < maxHashSlots-maxServiceSlots {
		t.Errorf("got %d slots, want almost %d", slots, maxHashSlots)
	}
}
