package networks_test

import (
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// TestBesideDockerSwarm uses an engine in a Docker swarm whose networks have the same names as meshd's.
func TestBesideDockerSwarm(t *testing.T) {
	r := apitest.New(t)
	mesh := slices.IndexFunc(r.Engine.Networks, func(n map[string]any) bool { return n["Name"] == "ingress" })
	r.Engine.Networks[mesh]["Name"] = "ingress.ingressid"
	for _, name := range []string{"ingress", "shop", "old"} {
		r.Engine.Networks = append(r.Engine.Networks, map[string]any{"Name": name, "Id": "docker" + name, "Driver": "overlay", "Scope": "swarm", "Labels": map[string]string{}})
	}
	r.Do("POST", "/networks/create", `{"Name":"shop","Driver":"overlay"}`).Want(201, "")
	list := func() string {
		var out []string
		for _, n := range apitest.Decode[[]network.Summary](r.Do("GET", "/networks", nil).Want(200, "")) {
			out = append(out, n.Name+"/"+n.Scope)
		}
		slices.Sort(out)
		return strings.Join(out, " ")
	}
	if got := list(); got != "bridge/local ingress/swarm mine/local shop/swarm" {
		t.Errorf("list: %s", got)
	}
	r.Engine.Reset()
	r.Do("POST", "/networks/prune", nil).Want(200, "shop")
	const nothing = `{"label":{"mesh.network":true},"label!":{"mesh.network":true}}`
	if seen := r.Engine.Requests(); !slices.Contains(seen, "POST /v1.41/networks/prune?filters="+url.QueryEscape(nothing)) {
		t.Errorf("the engine may prune networks of the Docker swarm: %q", seen)
	}
	r.Engine.Reset()
	r.Do("DELETE", "/networks/old", nil).Want(404, "network old not found")
	if seen := r.Engine.Requests(); slices.Contains(seen, "DELETE /networks/old") {
		t.Errorf("the engine removes a network of the Docker swarm: %q", seen)
	}
	for _, worker := range []bool{false, true} {
		if worker {
			r.Node.SetState(swarm.LocalNodeStateActive, nil)
		}
		n := apitest.Decode[network.Inspect](r.Do("GET", "/networks/ingress", nil).Want(200, ""))
		if n.ID != "ingressid" || n.Name != "ingress" || n.Labels[netopt.Network] != "" {
			t.Errorf("worker %v: ingress is %+v", worker, n)
		}
		r.Do("GET", "/networks/old", nil).Want(404, "network old not found")
		r.Do("GET", "/networks/dockerold", nil).Want(200, "dockerold")
	}
	if got := list(); got != "bridge/local ingress/swarm mine/local" {
		t.Errorf("list of a worker: %s", got)
	}
}
