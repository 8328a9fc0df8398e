package containers_test

import (
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/orchestrator/label"
)

func TestMACForOlderEngines(t *testing.T) {
	r := apitest.New(t)
	r.Node.AttachErr = errdefs.ErrNotFound // the network is not in the swarm
	const body = `{"Image":"i","NetworkingConfig":{"EndpointsConfig":{"n":{"MacAddress":"02:42:00:00:00:01"}}}}`
	for path, want := range map[string]bool{"/v1.51/containers/create?name=a": true, "/v1.43/containers/create": false, "/containers/create": false} {
		r.Do("POST", path, body).Want(201, "/containers/create")
		_, got := r.Engine.LastRequest()
		if strings.HasSuffix(got, `"MacAddress":"02:42:00:00:00:01","NetworkingConfig":{"EndpointsConfig":{"n":{"MacAddress":"02:42:00:00:00:01"}}}}`) != want {
			t.Errorf("%s reached the engine as %s", path, got)
		}
	}
}

func TestPolicyOfNewContainer(t *testing.T) {
	r := apitest.New(t)
	r.Node.Plan = membertest.PlanFor("front")
	r.Do("POST", "/containers/create?name=debug", `{"Image":"i","Labels":{"mesh.allow.to":"db","a":"b"},
		"HostConfig":{"NetworkMode":"front"},"NetworkingConfig":{"EndpointsConfig":{"bridge":{}}}}`).Want(400, "only on overlay networks")
	if got := r.Node.Attached[0]; got.Name != "debug" || len(got.Labels) != 1 || got.Labels[label.AllowTo] != "db" {
		t.Errorf("got %+v, want the name and the label of policy", got)
	}
}
