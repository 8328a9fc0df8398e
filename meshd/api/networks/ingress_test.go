package networks_test

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestReplaceIngress(t *testing.T) {
	r := apitest.New(t)
	const own = `{"Name":"own","Driver":"overlay","Ingress":true,"Options":{"com.docker.network.driver.mtu":"1200"}}`
	r.Do("POST", "/networks/create", own).Want(409, "ingress network (ingress) is already present")
	r.Do("POST", "/services/create", `{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"nginx"}},"EndpointSpec":{"Ports":[{"TargetPort":80,"PublishedPort":8080}]}}`).Want(201, "")
	r.Do("DELETE", "/networks/ingress", nil).Want(400, "depends on it")
	r.Do("DELETE", "/services/web", nil).Want(200, "")
	task := &store.Task{}
	task.ID, task.DesiredState, task.Status.State = "t1", swarm.TaskStateRunning, swarm.TaskStateRunning
	task.NetworksAttachments = []swarm.NetworkAttachment{{Network: swarm.Network{ID: "ingressid"}}}
	r.Create(task)
	r.Do("DELETE", "/networks/ingress", nil).Want(400, "is in use by task t1: every task")
	r.Change(func(tx *store.Tx) error { tx.Remove(tx.Task("t1")); return nil })
	r.Do("DELETE", "/networks/ingress", nil).Want(204, "")

	r.Do("POST", "/networks/create", `{"Name":"own","Driver":"overlay","Ingress":true,"Internal":true}`).Want(400, "cannot be internal")
	far := &store.Node{DataAddr: netip.MustParseAddr("10.12.0.1")} // in another subnet, so that this machine has no route of its own to it
	far.ID = "far"
	r.Create(far)
	r.Do("POST", "/networks/create", `{"Name":"own","Driver":"overlay","Ingress":true,"IPAM":{"Config":[{"Subnet":"10.12.0.0/16"}]}}`).Want(400, "contains the address of node")
	r.Do("POST", "/networks/create", own).Want(201, "")
	r.Do("POST", "/networks/create", `{"Name":"another","Driver":"overlay","Ingress":true}`).Want(409, "ingress network (own) is already present")
	r.Do("GET", "/networks/own", nil).Want(200, `"Ingress":true`)
	r.Control.Store().View(func(v *store.View) {
		n := v.Ingress()
		if got := requestedSubnets(n); !slices.Contains(got, netip.MustParsePrefix("10.254.0.0/16")) || n.Spec.DriverConfiguration.Options["com.docker.network.driver.mtu"] != "1200" {
			t.Errorf("new ingress network: subnets %v, options %v", got, n.Spec.DriverConfiguration.Options)
		}
	})
	r.Do("DELETE", "/networks/own", nil).Want(204, "")
	r.Do("POST", "/networks/create", `{"Name":"ingress","Driver":"overlay","Ingress":true,"IPAM":{"Config":[{"Subnet":"10.11.0.0/16","Gateway":"10.11.0.2"}]}}`).Want(201, "")
	r.Control.Store().View(func(v *store.View) {
		if got := requestedSubnets(v.Ingress()); got[0] != netip.MustParsePrefix("10.11.0.0/16") || slices.Contains(got, netip.MustParsePrefix("10.254.0.0/16")) {
			t.Errorf("subnets %v, want the requested one", got)
		}
	})
}

// requestedSubnets returns the subnets in a network's spec.
func requestedSubnets(n *store.Network) (out []netip.Prefix) {
	for _, c := range n.Spec.IPAMOptions.Configs {
		out = append(out, c.Subnet)
	}
	return out
}
