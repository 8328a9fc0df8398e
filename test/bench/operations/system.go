package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/labname"
)

// Names of the systems.
const peer, ours, base = "peer", "meshd", "base"

// system is a cluster of three nodes: one of Docker Swarm for the peer, and otherwise one of a build of meshd.
type system struct {
	name, programs string
	lab            *lab.Lab
	nodes          []lab.NodeInfo
	// stacks counts those that fill the cluster.
	stacks int
}

func (s *system) labName() string { return labname.Of("ops" + s.name) }

func (s *system) up(ctx context.Context, o options, dir string) (err error) {
	s.programs, err = filepath.Abs(s.programs)
	if err != nil {
		return err
	}
	daemon := filepath.Join(dir, s.name) // the lab's engines reach no registry
	script := fmt.Appendf(nil, "#!/bin/sh\nexec '%s/meshd' \"$@\" --prefer-offline-images\n", s.programs)
	if err := os.WriteFile(daemon, script, 0o755); err != nil {
		return err
	}
	if err := s.down(ctx); err != nil {
		return err
	}
	s.lab, err = lab.Up(ctx, lab.Options{
		Name: s.labName(), Managers: 1, Meshd: daemon, EngineBridge: true, EngineSwarm: s.name == peer,
		Trusted: s.name != peer, // Docker Swarm does not encrypt
	})
	if err != nil {
		return err
	}
	s.nodes, err = s.lab.Ls(ctx)
	if err != nil {
		return err
	}
	return s.lab.Load(ctx, o.image)
}

func (s *system) down(ctx context.Context) error { return labname.Clear(ctx, s.labName()) }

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
