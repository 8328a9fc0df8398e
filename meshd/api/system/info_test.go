package system_test

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestSystem(t *testing.T) {
	r := apitest.New(t)
	for _, method := range []string{"GET", "HEAD"} {
		a := r.Do(method, "/_ping", nil)
		for k, want := range map[string]string{"Api-Version": "1.52", "Swarm": "active/manager", "Builder-Version": "2", "Ostype": "linux", "Docker-Experimental": "false", "Pragma": "no-cache"} {
			if got := a.Header.Get(k); got != want {
				t.Errorf("%s /_ping: %s is %q, want %q", method, k, got, want)
			}
		}
	}
	v := apitest.Decode[map[string]any](r.Do("GET", "/v1.41/version", nil).Want(200, ""))
	if v["ApiVersion"] != "1.52" || v["MinAPIVersion"] != "1.25" || v["Version"] != "20.10.24" || len(v["Components"].([]any)) != 2 {
		t.Errorf("version: %v", v)
	}
	a := r.Do("GET", "/info", nil).Want(200, "")
	info := apitest.Decode[map[string]any](a)
	sw := info["Swarm"].(map[string]any)
	first := sw["RemoteManagers"].([]any)[0].(map[string]any)
	if info["ID"] != "ENGINE" || sw["ControlAvailable"] != true || sw["Nodes"] != 2.0 || sw["Managers"] != 1.0 || first["NodeID"] != "node1id" {
		t.Errorf("info: %v", info)
	}
	for _, secret := range []string{"secret", "SWMTKN"} {
		if strings.Contains(string(a.Body), secret) {
			t.Errorf("the response contains %q: %s", secret, a.Body)
		}
	}
}

func TestInfoWarnsOfTwoManagers(t *testing.T) {
	r := apitest.New(t)
	info := func() string { return string(r.Do("GET", "/info", nil).Want(200, "").Body) }
	const two = "WARNING: 2 managers: the loss of either stops all changes; add a third, or demote one"
	if strings.Contains(info(), "managers:") {
		t.Errorf("warning with one manager: %s", info())
	}
	r.Create(membertest.SwarmNode("m2", "second", swarm.NodeRoleManager, swarm.NodeStateReady))
	if !strings.Contains(info(), two) {
		t.Errorf("no warning with two managers: %s", info())
	}
	r.Create(membertest.SwarmNode("m3", "third", swarm.NodeRoleManager, swarm.NodeStateReady))
	if strings.Contains(info(), "WARNING: ") {
		t.Errorf("warning with three managers: %s", info())
	}
}

// No more machines can join once the node limit is reached. A leaked join token may be the cause.
func TestInfoWarnsOfTooManyNodes(t *testing.T) {
	r := apitest.New(t)
	const warning = "4 of at most 5 nodes; remove those that are gone"
	r.Change(func(tx *store.Tx) error {
		next := *tx.Cluster()
		next.Spec.Labels = map[string]string{label.MaxNodes: "5"}
		tx.Update(&next)
		return nil
	})
	r.Create(membertest.SwarmNode("w1", "third", swarm.NodeRoleWorker, swarm.NodeStateReady))
	if body := string(r.Do("GET", "/info", nil).Want(200, "").Body); strings.Contains(body, "at most") {
		t.Errorf("warning with three nodes: %s", body)
	}
	r.Create(membertest.SwarmNode("w2", "fourth", swarm.NodeRoleWorker, swarm.NodeStateDown))
	r.Do("GET", "/info", nil).Want(200, warning)
}
