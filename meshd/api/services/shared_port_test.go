package services_test

import (
	"fmt"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestOnePortOnTwoAddresses(t *testing.T) {
	r := apitest.New(t)
	on := func(name, addresses string) swarm.ServiceSpec {
		s := vpn(53)
		if s.Name = name; addresses != "" {
			s.Labels = map[string]string{label.Publish + ".53": addresses}
		}
		return s
	}
	create := func(s swarm.ServiceSpec) apitest.Response { return r.Do("POST", "/services/create", s) }
	update := func(s swarm.ServiceSpec, query string) apitest.Response {
		return r.Do("POST", fmt.Sprintf("/services/%s/update?version=%d%s", s.Name, r.Control.Service(s.Name).Version.Index, query), s)
	}
	setState := func(state swarm.UpdateState) {
		r.Change(func(tx *store.Tx) error {
			s := *tx.ServiceByName("a")
			s.UpdateStatus = &swarm.UpdateStatus{State: state}
			tx.Update(&s)
			return nil
		})
	}
	create(on("a", "192.0.2.10")).Want(201, "")
	create(on("b", "192.0.2.11")).Want(201, "")
	create(on("c", "")).Want(400, "different addresses")
	update(on("b", "192.0.2.0/24"), "").Want(400, "already in use by service 'a'")
	update(on("b", ""), "").Want(400, "already in use by service 'a'")
	host := on("c", "192.0.2.12")
	host.EndpointSpec.Ports[0].PublishMode = swarm.PortConfigPublishModeHost
	create(host).Want(400, "mode ingress")

	update(on("a", "192.0.2.12"), "").Want(200, "")
	setState(swarm.UpdateStateUpdating)
	create(on("c", "192.0.2.10")).Want(400, "until its update has ended")
	setState(swarm.UpdateStateCompleted)
	create(on("c", "192.0.2.10")).Want(201, "")
	update(on("a", ""), "&rollback=previous").Want(400, "already in use by service 'c'")
}
