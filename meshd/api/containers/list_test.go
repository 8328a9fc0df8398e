package containers_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member"
)

// TestContainersHaveSwarmNetworkIDs checks that responses contain the IDs of networks in the swarm, on managers and on
// workers, and that the rest of the engine's response is unchanged.
func TestContainersHaveSwarmNetworkIDs(t *testing.T) {
	r := apitest.New(t)
	for _, control := range []member.Control{r.Control, nil} {
		r.Node.SetState(swarm.LocalNodeStateActive, control)
		list := r.Do("GET", "/v1.51/containers/json?all=1", nil).Want(200, `"bridge":{"NetworkID":"bridgeid"},"ingress":{"NetworkID":"ingressid","IPAddress":"10.255.0.9"}`)
		list.Want(200, `"SizeRw":12345678901234567`)
		r.Do("GET", "/containers/c1/json", nil).Want(200, `{"Id":"c1","Config":{"Labels":{"x":"\"NetworkID\":\"localingressid\""}},"NetworkSettings":{"Networks":{"ingress":{"NetworkID":"ingressid"}}}}`)
		r.Do("GET", "/containers/nope/json", nil).Want(404, "page not found")
		filters := "?filters=" + url.QueryEscape(`{"network":{"ingressid":true,"bridge":true},"label":{"x":true}}`)
		a := r.Do("GET", "/containers/json"+filters, nil).Want(200, "localingressid")
		if strings.Contains(string(a.Body), `{\"ingressid`) {
			t.Errorf("the engine got an ID of the swarm: %s", a.Body)
		}
		for _, ref := range []string{"ingress", "ingressid", "ingressi", "localingressid"} {
			r.Do("GET", "/networks/"+ref, nil).Want(200, `"Scope":"swarm"`)
		}
	}
	r.Node.SetState(swarm.LocalNodeStateInactive, nil)
	r.Do("GET", "/containers/c1/json", nil).Want(200, `"NetworkID":"localingressid"`)
}
