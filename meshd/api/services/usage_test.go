package services_test

import (
	"net/http"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestUsageRoute(t *testing.T) {
	r := apitest.New(t)
	get := func(query string) apitest.Response { return r.Do(http.MethodGet, "/mesh/usage?"+query, nil) }
	get("").Want(http.StatusOK, `"Services":[]`)
	service := &store.Service{SpecVersion: 1}
	service.ID, service.Spec.Name = "webid", "web"
	task := membertest.RunningTask(service, 1)
	r.Create(service, task)
	get("service=web&history=1&task="+task.ID).Want(http.StatusOK, "node1id is not connected")
	get("service=web&history=1&task=nope").Want(http.StatusNotFound, "has no task")
	get("service=nope").Want(http.StatusNotFound, "service nope not found")
	get("history=1").Want(http.StatusBadRequest, "needs the parameter service")
	get("service=web&task=x").Want(http.StatusBadRequest, "needs the parameter history")
	r.Node.SetState(swarm.LocalNodeStateActive, nil)
	get("").Want(http.StatusServiceUnavailable, "not a swarm manager")
}
