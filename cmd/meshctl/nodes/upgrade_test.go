package nodes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
)

// fakeSwarm is a swarm whose first update conflicts with that of another client.
type fakeSwarm struct {
	client.APIClient
	spec       swarm.Spec
	nodes      []swarm.Node
	level      report.ClusterLevel
	conflicted bool
	failOnce   error // of the next NodeInspect
	dial       func(context.Context) (net.Conn, error)
}

func (f *fakeSwarm) SwarmInspect(context.Context, client.SwarmInspectOptions) (client.SwarmInspectResult, error) {
	return client.SwarmInspectResult{Swarm: swarm.Swarm{ClusterInfo: swarm.ClusterInfo{Spec: f.spec}}}, nil
}

func (f *fakeSwarm) SwarmUpdate(_ context.Context, o client.SwarmUpdateOptions) (client.SwarmUpdateResult, error) {
	if !f.conflicted {
		f.conflicted = true
		return client.SwarmUpdateResult{}, errors.New("update out of sequence")
	}
	f.spec = o.Spec
	return client.SwarmUpdateResult{}, nil
}

func (f *fakeSwarm) NodeList(context.Context, client.NodeListOptions) (client.NodeListResult, error) {
	return client.NodeListResult{Items: f.nodes}, nil
}

func TestUpgradeHoldsTheLevel(t *testing.T) {
	for name, c := range map[string]struct {
		before, after string // holders
		second        string // version of the second node
		nodes         int    // how many are upgraded
		failure       error
	}{
		"all nodes":             {nodes: 2},
		"after a failed one":    {nodes: 2, before: "upgrade"},
		"held by administrator": {nodes: 2, before: "administrator", after: "administrator"},
		"failure":               {nodes: 2, failure: errors.New("no space left"), after: "upgrade"},
		"an old node is left":   {nodes: 1, after: "upgrade"},
		"another one is left":   {nodes: 1, second: "1.0", after: "upgrade"},
		"the last node":         {nodes: 1, second: "2.0", before: "upgrade"},
	} {
		t.Run(name, func(t *testing.T) {
			api := &fakeSwarm{nodes: []swarm.Node{clitest.NodeWithVersion("a", ""), clitest.NodeWithVersion("b", c.second)}}
			api.spec.Labels = map[string]string{label.HoldLevel: c.before, label.MaxNodes: "7"}
			var out bytes.Buffer
			err := upgradeAll(t.Context(), api, &out, api.nodes[:c.nodes], func(n swarm.Node) (string, error) {
				if api.spec.Labels[label.HoldLevel] == "" {
					t.Errorf("the level is not held while %s is upgraded", n.ID)
				}
				return "2.0", c.failure
			})
			if !errors.Is(err, c.failure) || api.spec.Labels[label.HoldLevel] != c.after || api.spec.Labels[label.MaxNodes] != "7" {
				t.Errorf("got %v and the labels %v, want %v and the holder %q", err, api.spec.Labels, c.failure, c.after)
			}
			if text := out.String() + fmt.Sprint(err); strings.Contains(text, "stays held") != (c.after != "") {
				t.Errorf("the holder is %q, and the command says: %s", c.after, text)
			}
		})
	}
}

func TestUpgradeOrder(t *testing.T) {
	node := func(name string, manager *swarm.ManagerStatus) swarm.Node {
		return swarm.Node{ID: name, Description: swarm.NodeDescription{Hostname: name}, ManagerStatus: manager}
	}
	nodes := []swarm.Node{
		node("worker2", nil), node("a", &swarm.ManagerStatus{Leader: true}), node("worker1", nil), node("c", &swarm.ManagerStatus{}), node("b", &swarm.ManagerStatus{}),
	}
	sortForUpgrade(nodes)
	var got string
	for _, n := range nodes {
		got += n.ID + " "
	}
	if want := "b c a worker1 worker2 "; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
