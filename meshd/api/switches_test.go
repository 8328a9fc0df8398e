package api_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
)

// Another spelling would change a spec, which can replace its tasks.
func TestSwitchesAreStoredInOneSpelling(t *testing.T) {
	r := apitest.New(t)
	want := func(labels map[string]string, text string) {
		t.Helper()
		if got := fmt.Sprint(labels); got != text {
			t.Errorf("stored %s, want %s", got, text)
		}
	}
	r.Do(http.MethodPost, "/services/create", `{"Name":"a","Labels":{"mesh.fence":"No","mesh.rebalance":"yes","mesh.lb.eject":"false"},
		"TaskTemplate":{"ContainerSpec":{"Image":"a","Labels":{"mesh.privileged":"off"}}}}`).Want(http.StatusCreated, "")
	s := apitest.Decode[swarm.Service](r.Do(http.MethodGet, "/services/a", nil))
	want(s.Spec.Labels, "map[mesh.fence:false mesh.lb.eject:off mesh.rebalance:auto]")
	want(s.Spec.TaskTemplate.ContainerSpec.Labels, "map[mesh.privileged:false]")

	c := apitest.Decode[swarm.Swarm](r.Do(http.MethodGet, "/swarm", nil))
	c.Spec.Labels = map[string]string{"mesh.acme": "false", "mesh.log-limit": "no", "mesh.traefik": "0"}
	r.Do(http.MethodPost, fmt.Sprint("/swarm/update?version=", c.Version.Index), c.Spec).Want(http.StatusOK, "")
	c = apitest.Decode[swarm.Swarm](r.Do(http.MethodGet, "/swarm", nil))
	want(c.Spec.Labels, "map[mesh.acme:off mesh.log-limit:off mesh.traefik:off]")

	r.Do(http.MethodPost, "/networks/create", `{"Name":"n","Driver":"overlay","Options":{"mesh.multicast":"off"}}`).
		Want(http.StatusCreated, "")
	if got := apitest.Decode[network.Inspect](r.Do(http.MethodGet, "/networks/n", nil)).Options["mesh.multicast"]; got != "false" {
		t.Errorf("stored mesh.multicast=%s, want false", got)
	}
}
