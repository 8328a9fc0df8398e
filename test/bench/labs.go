package main

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"strings"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/bench/rig"
)

// tunnelOnly is the node that accepts only packets with VXLAN in the benchmark net.
const tunnelOnly = "node3"

// clusterFor returns the options of the labs of a benchmark.
func clusterFor(name string, b benchmark, encrypted bool) rig.Options {
	o := rig.Options{Lab: lab.Options{Nodes: b.nodes, Managers: b.managers, Trusted: !encrypted}}
	switch name {
	case "deploy":
		o.Pull = true
	case "encryption":
		o.Lab.Trusted = false
	case "net":
		o.Lab.EngineBridge, o.Flags = true, map[string]string{tunnelOnly: "--direct-routing=off"}
	case "vpn":
		o.Lab.Bare = true
	}
	return o
}

// meshdLab starts a lab with a build of meshd.
func (o options) meshdLab(ctx context.Context, purpose, meshd string) (*netBench, error) {
	o.cluster.Lab.Name, o.cluster.Lab.Meshd = purpose, meshd
	return o.startLab(ctx, o.cluster)
}

// swarmLab starts a lab with Docker Swarm.
func (o options) swarmLab(ctx context.Context, nodes int) (*netBench, error) {
	return o.startLab(ctx, rig.Options{Lab: lab.Options{Name: "benchswarm", Nodes: nodes, Managers: 1, EngineSwarm: true, Meshd: o.meshd}})
}

// startLab starts a lab, and connects to the API of its first manager.
func (o options) startLab(ctx context.Context, cluster rig.Options) (*netBench, error) {
	l, err := o.rig.Up(ctx, cluster)
	if err != nil {
		return nil, err
	}
	nodes, err := l.Ls(ctx)
	if err != nil {
		return nil, err
	}
	b := &netBench{options: o, duration: netTime, lab: l, address: map[string]string{}, address6: map[string]string{}}
	for _, n := range nodes {
		b.address[n.Name], b.address6[n.Name] = n.Address, n.Address6
	}
	connect := l.MeshdClient
	if cluster.Lab.EngineSwarm {
		connect = l.EngineClient
	}
	b.api, err = connect("node1")
	return b, err
}

// outputOn runs a command on a node and returns its output. An error includes what the command wrote to stderr.
func outputOn(l *lab.Lab, node string, cmd *exec.Cmd) (string, error) {
	var out, complaint bytes.Buffer
	args := cmd.Args
	cmd.Stdout, cmd.Stderr = &out, &complaint
	err := l.Exec(node, cmd)
	if err != nil {
		err = fmt.Errorf("%s: %q: %w: %s", node, args, err, bytes.TrimSpace(complaint.Bytes()))
	}
	return strings.TrimSpace(out.String()), err
}
