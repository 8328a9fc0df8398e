package policy_test

import (
	"fmt"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
)

// deployInShop creates or updates a service of the stack shop with a published port. labels are JSON, each with a comma.
func deployInShop(r *apitest.Rig, name, network, labels string) apitest.Response {
	path := "/services/create"
	if s := r.Control.Service("shop_" + name); s != nil {
		path = fmt.Sprintf("/services/%s/update?version=%d", s.ID, s.Version.Index)
	}
	return r.Do("POST", path, fmt.Sprintf(`{"Name":"shop_%s","Labels":{%s%q:"shop"},"EndpointSpec":{"Ports":[{"TargetPort":80,"PublishMode":"host"}]},
		"TaskTemplate":{"ContainerSpec":{"Image":"i"},"Networks":[{"Target":%q}]}}`, name, labels, store.StackLabel, network))
}

func policyRig(t *testing.T) *apitest.Rig {
	r := apitest.New(t)
	r.Do("POST", "/networks/create", `{"Name":"front","Driver":"overlay"}`).Want(201, "")
	deployInShop(r, "web", "front", "").Want(201, "")
	return r
}

func TestPolicyNeedsNodesThatEnforceIt(t *testing.T) {
	r := policyRig(t)
	task := membertest.RunningTask(r.Control.Service("shop_web"), 1)
	task.NetworksAttachments = []swarm.NetworkAttachment{{Network: swarm.Network{ID: "ingressid"}}}
	r.Create(task)
	try := func(status int, text string) {
		t.Helper()
		deployInShop(r, "web", "front", `"mesh.allow.to":"none",`).Want(status, text)
		r.Do("POST", "/mesh/policy/stack/deny?name=shop", nil).Want(status, text)
		r.Do("POST", "/mesh/policy/network/deny?name=front", nil).Want(status, text)
		r.Do("POST", "/mesh/policy/restrict", `{"Add":["192.0.2.0/24"]}`).Want(status, text)
	}
	try(400, "node node1 has service shop_web, but cannot enforce")
	r.Do("GET", "/mesh/policy", nil).Want(200, `{"Workloads":[]}`)
	r.Do("POST", "/mesh/policy/stack/deny?name=other", nil).Want(200, "")
	r.Do("POST", "/mesh/policy/stack/audit?name=shop", nil).Want(200, "")
	r.Change(func(tx *store.Tx) error {
		n := *tx.Node("node1id")
		n.Description.Engine.Plugins = []swarm.PluginDescription{store.Plugin(capability.NetworkPolicy)}
		tx.Update(&n)
		return nil
	})
	try(200, "")
}

func TestInvalidPolicy(t *testing.T) {
	r := policyRig(t)
	deployInShop(r, "web", "front", `"mesh.allow.to":"db:0",`).Want(400, "label mesh.allow.to")
	deployInShop(r, "web", "front", `"mesh.policy":"on",`).Want(400, "unknown mode")
	deployInShop(r, "agent", "host", `"mesh.policy":"audit",`).Want(400, "on network host cannot have")
	r.Do("POST", "/networks/create", `{"Name":"n","Driver":"overlay","Labels":{"mesh.policy":"on"}}`).Want(400, "unknown mode")
	r.Do("POST", "/networks/create", `{"Name":"n","Driver":"bridge","Scope":"swarm","Labels":{"mesh.policy":"deny"}}`).Want(400, "only overlay")
	r.Do("POST", "/mesh/policy/network/deny?name=ingress", nil).Want(400, "ingress network")
	r.Do("POST", "/mesh/policy/network/deny", nil).Want(400, "is missing")
	r.Do("POST", "/mesh/policy/stack/deny?name=a%20b", nil).Want(400, "invalid name")
	r.Do("POST", "/mesh/policy/restrict", `{"Add":["192.0.2.0/24","office"]}`).Want(400, "invalid address")
	r.Do("POST", "/mesh/policy/restrict", `{"Remove":["192.0.2.0/24"]}`).Want(404, "is not among")
	r.Do("POST", "/containers/create", `{"Image":"i","Labels":{"mesh.allow.to":""}}`).Want(400, "the list is empty")
	r.Do("POST", "/containers/create", `{"Image":"i","Labels":{"mesh.allow.to":"none"}}`).Want(400, "only on overlay")
	r.Do("GET", "/mesh/policy?name=shoq", nil).Want(404, "no such stack")
	r.Do("GET", "/mesh/policy", nil).Want(200, `{"Workloads":[]}`)
}

func TestPolicyList(t *testing.T) {
	r := policyRig(t)
	r.Control.LoseAcknowledgement("shop_web")
	const silent = `"Missing":[{"ID":"node2id","Hostname":"node2","Reason":"silent"}]`
	r.Do("GET", "/mesh/policy?name=shop&if-used=1", nil).Want(200, `{"Workloads":[]}`)
	deployInShop(r, "web", "front", `"mesh.allow.from":"none",`).Want(200, "also refuses the visitors")
	deployInShop(r, "web", "front", `"mesh.allow.from":"db",`).Want(400, "also published for everybody")
	deployInShop(r, "web", "front", `"mesh.allow.from":"db:81",`).Want(200, "")
	for _, name := range []string{"shop", "stack/shop", "shop_web", "network/front"} {
		r.Do("GET", "/mesh/policy?name="+name, nil).Want(200, silent).Want(200,
			`"From":[{"Rule":"db:81","Problem":"no such service"},{"Rule":"outside:80","Implied":true}],`+
				`"To":[{"Rule":"any","Implied":true}],"Nodes":2,"Acknowledged":1`)
	}
	deployInShop(r, "web", "front", "").Want(200, "")
	r.Do("GET", "/mesh/policy?name=shop&if-used=1", nil).Want(200, silent+`,"Changed":true`)

	deployInShop(r, "agent", "host", "").Want(201, "")
	r.Do("POST", "/mesh/policy/stack/deny?name=shop", nil).Want(200, "")
	r.Do("GET", "/mesh/policy?name=shop_agent", nil).Want(200, `"Partial":true`).Want(200, "shop_agent is on network host")
	deployInShop(r, "second", "host", "").Want(400, "stack shop denies by default")
	deployInShop(r, "second", "host", `"mesh.policy":"allow",`).Want(201, "")
}

func TestPolicyNamesDownNodeWithoutTasks(t *testing.T) {
	r := policyRig(t)
	deployInShop(r, "web", "front", `"mesh.allow.to":"none",`).Want(200, "")
	var n store.Node
	n.ID, n.Description.Hostname, n.Status.State = "node9id", "node9", swarm.NodeStateDown
	r.Change(func(tx *store.Tx) error { tx.Create(&n); return nil })
	r.Do("GET", "/mesh/policy?name=shop", nil).Want(200, "keep their earlier rules: node9")
}

// Some clients send a spec without the labels.
func TestSwarmUpdateKeepsPolicy(t *testing.T) {
	r := apitest.New(t)
	r.Do("POST", "/mesh/policy/stack/deny?name=shop", nil).Want(200, "")
	r.Do("POST", "/mesh/policy/restrict", `{"Add":["192.0.2.1"]}`).Want(200, "")
	r.Do("POST", fmt.Sprint("/swarm/update?version=", apitest.Decode[swarm.Swarm](r.Do("GET", "/swarm", nil)).Version.Index), `{}`).Want(200, "")
	r.Do("GET", "/mesh/policy", nil).Want(200, `"Defaults":{"stack shop":"deny"},"Restricted":["192.0.2.1/32"]`)
	r.Do("POST", "/mesh/policy/stack/allow?name=shop", nil).Want(200, "")
	r.Do("POST", "/mesh/policy/restrict", `{"Remove":["192.0.2.1"]}`).Want(200, "")
	r.Do("GET", "/swarm", nil).Want(200, `"Labels":{}`)
}
