package services_test

import (
	"strconv"
	"testing"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/orchestrator/store"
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

var hidden = network.CreateRequest{Name: "hidden", Driver: "overlay", Options: map[string]string{"encrypted": ""}}

// TestWireGuardPortsAreReserved checks that services can publish WireGuard's ports only while the swarm has no
// encrypted network.
func TestWireGuardPortsAreReserved(t *testing.T) {
	r := apitest.New(t)
	r.Do("POST", "/services/create", vpn(51820)).Want(201, "")
	r.Do("POST", "/networks/create", hidden).Want(400, "encrypted networks need port '51820/udp', which service 'vpn' publishes")
	r.Do("DELETE", "/services/vpn", nil).Want(200, "")
	r.Do("POST", "/networks/create", hidden).Want(201, "")
	r.Do("POST", "/services/create", vpn(51821)).Want(400, "port '51821/udp' is already in use by the swarm itself, for encrypted networks")
}

// TestWireGuardPortsAreReservedInRollbacks checks that the previous spec of a service cannot take WireGuard's ports from
// encrypted networks.
func TestWireGuardPortsAreReservedInRollbacks(t *testing.T) {
	r := apitest.New(t)
	version := func() string {
		return strconv.FormatUint(apitest.Decode[swarm.Service](r.Do("GET", "/services/vpn", nil)).Version.Index, 10)
	}
	setState := func(state swarm.UpdateState) {
		r.Change(func(tx *store.Tx) error {
			s := *tx.Services()[0]
			s.UpdateStatus = &swarm.UpdateStatus{State: state}
			tx.Update(&s)
			return nil
		})
	}
	r.Do("POST", "/services/create", vpn(51820)).Want(201, "")
	r.Do("POST", "/services/vpn/update?version="+version(), vpn()).Want(200, "")
	setState(swarm.UpdateStateUpdating)
	r.Do("POST", "/networks/create", hidden).Want(400, "encrypted networks need port '51820/udp', which service 'vpn' publishes")
	setState(swarm.UpdateStateCompleted)
	r.Do("POST", "/networks/create", hidden).Want(201, "")
	r.Do("POST", "/services/vpn/update?rollback=previous&version="+version(), vpn()).
		Want(400, "port '51820/udp' is already in use by the swarm itself, for encrypted networks")
}
