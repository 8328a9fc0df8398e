package main

import (
	"context"
	"path/filepath"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/bench/rig"
	"github.com/meshd/meshd/test/bench/table"
)

// Names of the systems.
const peer, ours, base = "peer", table.Ours, table.Base

// system is a cluster of three nodes: one of Docker Swarm for the peer, and otherwise one of a build of meshd.
type system struct {
	name, programs string
	lab            *lab.Lab
	nodes          []lab.NodeInfo
	// stacks counts those that fill the cluster.
	stacks int
}

func (s *system) up(ctx context.Context, labs *rig.Rig) (err error) {
	s.programs, err = filepath.Abs(s.programs)
	if err != nil {
		return err
	}
	s.lab, err = labs.Up(ctx, rig.Options{Lab: lab.Options{
		Name: "ops" + s.name, Managers: 1, Meshd: filepath.Join(s.programs, "meshd"), EngineBridge: true, EngineSwarm: s.name == peer,
		Trusted: s.name != peer, // Docker Swarm does not encrypt
	}})
	if err != nil {
		return err
	}
	s.nodes, err = s.lab.Ls(ctx)
	return err
}

// socket returns the path of a node's API. Nodes are counted from zero.
func (s *system) socket(node int) string {
	if s.name == peer {
		return s.nodes[node].Engine
	}
	return s.nodes[node].Socket
}

// clients returns the programs with which users manage the system.
func (s *system) clients() []string {
	if s.name == peer {
		return []string{"docker"}
	}
	return []string{"docker", "meshctl"}
}
