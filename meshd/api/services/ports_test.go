package services_test

import (
	"testing"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/api/apitest"
)

func vpn(ports ...uint32) swarm.ServiceSpec {
	s := swarm.ServiceSpec{
		Annotations:  swarm.Annotations{Name: "vpn"},
		TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "vpn"}},
		UpdateConfig: &swarm.UpdateConfig{FailureAction: swarm.UpdateFailureActionRollback},
		EndpointSpec: &swarm.EndpointSpec{},
	}
	for _, p := range ports {
		s.EndpointSpec.Ports = append(s.EndpointSpec.Ports, swarm.PortConfig{Protocol: network.UDP, TargetPort: p, PublishedPort: p})
	}
	return s
}

// TestWireGuardPortsGiveWay checks that services can publish WireGuard's ports, unless a user has chosen them for WireGuard.
func TestWireGuardPortsGiveWay(t *testing.T) {
	apitest.New(t).Do("POST", "/services/create", vpn(51820)).Want(201, "")
	r := apitest.New(t, func(c *api.Config) { c.Ports.Given.WireGuard = true })
	r.Do("POST", "/services/create", vpn(51821)).Want(400, "port '51821/udp' is already in use by the swarm itself, for WireGuard")
}
