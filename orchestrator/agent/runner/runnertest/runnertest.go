// Package runnertest provides sample tasks and a fake engine for the tests of package runner and its subpackages.
package runnertest

import (
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// Node is the ID of the node of all tasks.
const Node = "node0000000000000000000001"

// Image belongs to a registry that rejects connections at once, so that tests never access
// the internet.
const Image = "127.0.0.1:1/task:1"

// Task returns a task without a network.
func Task(id string, args ...string) agent.Task {
	return agent.Task{
		Assignment: protocol.Assignment{
			ServiceName: "web",
			Task: swarm.Task{
				ID: id, ServiceID: "svc1", NodeID: Node, Slot: 1,
				Spec: swarm.TaskSpec{
					ContainerSpec: &swarm.ContainerSpec{Image: Image, Args: args},
					Networks:      []swarm.NetworkAttachmentConfig{{Target: "none"}},
				},
			},
		},
		Node: swarm.NodeDescription{Hostname: "host7"},
	}
}

// Network returns an overlay network.
func Network(id, name string, vni uint32, prefix string, mesh bool) protocol.Network {
	p := netip.MustParsePrefix(prefix)
	return protocol.Network{ID: id, Name: name, VNI: vni, Ingress: mesh,
		Subnets: []protocol.Subnet{{Prefix: p, Gateway: p.Addr().Next()}}}
}

// MeshTask returns a task that has the addresses in order, each on its network in addrs.
func MeshTask(id string, addrs map[string]protocol.Network, order ...string) agent.Task {
	task := Task(id)
	task.Task.Spec.Networks = nil
	for _, a := range order {
		n := addrs[a]
		prefix := netip.MustParsePrefix(a)
		task.Attachments = append(task.Attachments, agent.Attachment{Network: n, Addrs: []netip.Prefix{prefix}})
		task.Task.NetworksAttachments = append(task.Task.NetworksAttachments, swarm.NetworkAttachment{})
	}
	return task
}

// LocalNetwork returns a node-local network that uses the engine's driver bridge.
func LocalNetwork(name, configFrom string) protocol.Network {
	spec := &swarm.NetworkSpec{DriverConfiguration: &swarm.Driver{Name: "bridge"}}
	spec.Name, spec.Labels = name, map[string]string{"of": "user"}
	if configFrom != "" {
		spec.ConfigFrom = &network.ConfigReference{Network: configFrom}
	}
	return protocol.Network{ID: name + "id", Name: name, Local: spec}
}

// LocalTask returns a task on node-local networks.
func LocalTask(id string, networks ...protocol.Network) agent.Task {
	task := Task(id, "serve")
	task.Task.Spec.Networks, task.Local, task.HasGateway = nil, networks, true
	for _, n := range networks {
		task.Task.Spec.Networks = append(task.Task.Spec.Networks, swarm.NetworkAttachmentConfig{Target: n.ID, Aliases: []string{"also"}})
	}
	return task
}

// Give adds a "secret" or a "config" to a task. If text starts with "tmpl:", it is a template.
func Give(t *agent.Task, kind, target, text string) {
	id, name := kind+"-"+target, "n-"+target
	var driver *swarm.Driver
	text, found := strings.CutPrefix(text, "tmpl:")
	if found {
		driver = &swarm.Driver{Name: "golang"}
	}
	spec := t.Task.Spec.ContainerSpec
	if kind == "secret" {
		s := swarm.Secret{ID: id}
		s.Spec.Data, s.Spec.Templating = []byte(text), driver
		t.Secrets = append(t.Secrets, s)
		spec.Secrets = append(spec.Secrets, &swarm.SecretReference{SecretID: id, SecretName: name,
			File: &swarm.SecretReferenceFileTarget{Name: target, UID: "7", GID: "8", Mode: 0o440}})
		return
	}
	c := swarm.Config{ID: id}
	c.Spec.Data, c.Spec.Templating = []byte(text), driver
	t.Configs = append(t.Configs, c)
	spec.Configs = append(spec.Configs, &swarm.ConfigReference{ConfigID: id, ConfigName: name,
		File: &swarm.ConfigReferenceFileTarget{Name: target, Mode: 0o444}})
}

// Serve runs a handler as an engine until the test ends, and returns its address.
func Serve(t *testing.T, handler http.HandlerFunc) string {
	l, err := net.Listen("unix", filepath.Join(t.TempDir(), "s"))
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: handler}
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() { _ = s.Close() })
	return "unix://" + l.Addr().String()
}
