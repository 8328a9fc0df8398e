package networks_test

import (
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

func TestFullNameWinsOverID(t *testing.T) {
	r := apitest.New(t)
	id := apitest.Decode[struct{ ID string }](r.Do("POST", "/networks/create", `{"Name":"db","Driver":"overlay","Attachable":true}`)).ID
	r.Engine.Networks = append(r.Engine.Networks,
		map[string]any{"Name": id[:5], "Id": "ownid", "Driver": "bridge"},
		map[string]any{"Name": "first", "Id": "db0123456789ab", "Driver": "bridge"},
		map[string]any{"Name": "second", "Id": id[:4] + "_", "Driver": "bridge"})

	r.Do("GET", "/networks/"+id[:5], nil).Want(200, "ownid")
	r.Do("GET", "/networks/db", nil).Want(200, id)
	r.Do("DELETE", "/networks/"+id[:4], nil).Want(400, "ambiguous")
	service := `{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"app"},"Networks":[{"Target":"` + id[:5] + `"}]}}`
	r.Do("POST", "/services/create", service).Want(403, "cannot be used with services")
	r.Engine.Reset()
	r.Do("DELETE", "/networks/"+id[:5], nil)
	if got := r.Engine.TakeChanges(); !slices.Contains(got, "DELETE /networks/"+id[:5]) {
		t.Errorf("the engine got %q, want the removal", got)
	}
	r.Do("GET", "/networks/"+id, nil).Want(200, id)

	down := apitest.New(t, func(c *api.Config) { c.Engine = "/nonexistent" })
	down.Do("DELETE", "/networks/ingr", nil).Want(503, "Cannot reach this node's Docker Engine")

	r.Node.Plan = membertest.PlanFor("db")
	r.Do("POST", "/containers/create", `{"HostConfig":{"NetworkMode":"db"}}`)
	if len(r.Node.Attached) != 1 {
		t.Error("the container is on the bridge network whose ID begins with the name of the overlay network")
	}
}

// Without a quorum, a barrier lasts until its timeout.
func TestEngineNetworksNeedNoQuorum(t *testing.T) {
	r := apitest.New(t)
	r.Control.WithoutLeader = time.Minute
	r.Do("GET", "/networks", nil).Want(200, "bridgeid")
	r.Do("GET", "/networks?filters="+url.QueryEscape(`{"name":["new"]}`), nil).Want(200, "[")
	r.Do("GET", "/networks/bridge", nil).Want(200, "bridgeid")
	r.Do("POST", "/networks/create", `{"Name":"new"}`).Want(201, "")
	r.Do("POST", "/networks/prune", nil).Want(200, "mine")
	if info := string(r.Do("GET", "/info", nil).Body); !strings.Contains(info, "does not have a leader") {
		t.Errorf("the information does not name the missing leader: %s", info)
	}
	if n := r.Control.Barriers.Load(); n > 0 {
		t.Errorf("%d requests have waited for the leader", n)
	}
}

// The others may have removed the network old, and created the network new.
func TestSwarmNetworksNeedALeader(t *testing.T) {
	r := apitest.New(t)
	id := apitest.Decode[struct{ ID string }](r.Do("POST", "/networks/create", `{"Name":"old","Driver":"overlay"}`)).ID
	r.Engine.Networks = []map[string]any{{"Name": "old", "Id": "copyid", "Labels": map[string]string{netopt.Network: id}}}
	r.Control.WithoutLeader = time.Minute
	const noLeader = "does not have a leader"
	for _, ref := range []string{"old", id, "copyid", "new", "new?scope=swarm"} {
		r.Do("GET", "/networks/"+ref, nil).Want(503, noLeader)
	}
	r.Do("DELETE", "/networks/new", nil).Want(503, noLeader)
	r.Do("POST", "/networks/create", `{"Name":"old"}`).Want(503, noLeader)
	for _, filters := range []string{`{"name":["old"]}`, `{"scope":["swarm"],"name":["new"]}`, `{"driver":["overlay"],"name":["new"]}`} {
		r.Do("GET", "/networks?filters="+url.QueryEscape(filters), nil).Want(503, noLeader)
	}
	r.Engine.Networks = append(r.Engine.Networks, map[string]any{"Name": "mine", "Id": "ownid", "Driver": "bridge"})
	list := r.Do("GET", "/networks", nil)
	list.Want(200, "ownid")
	if strings.Contains(string(list.Body), id) || !strings.Contains(list.Header.Get("Warning"), noLeader) {
		t.Errorf("got %s with the header %v, want only the engine's networks and a warning", list.Body, list.Header)
	}
}
