package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

const (
	netPort   = 7000        // of the server, in containers and on nodes
	published = 7001        // of the service in the routing mesh
	onHost    = 7002        // of its task in mode host
	netTime   = time.Second // duration of one measurement

	firstOther = 20000 // first port in the rules of further services
	atOnce     = 16    // how many services are created at the same time
)

// mode is a kind of measurement.
type mode struct {
	name    string // mode of bench-client
	unit    string
	per     float64
	streams int // how many run in parallel
}

func netModes() []mode {
	return []mode{{"stream", "Gbit/s", 8e-9, 1}, {"echo", "round trips/s", 1, 1}, {"connect", "connections/s", 1, 1}}
}

type netOptions struct {
	rounds       int
	sample       string
	meshd, image string
	base         *lab.Lab // runs the build to compare with, or is nil
}

// way is a path through the network: a client and the address that it calls.
type way struct {
	name   string
	node   string // node of the client, or lab.Client
	pid    int    // process of the client's container; 0 for the node itself
	target string
	// message is what a round trip carries, if not one byte.
	message string
	// goal is the ratio to the first of against that meshd aims at, or zero if there is none.
	goal float64
	// against names the paths to which this one is compared.
	against []string
	// lab is set if the client is not in the lab with meshd.
	lab *lab.Lab
}

// netBench holds the cluster and what is measured in it.
type netBench struct {
	netOptions
	modes    []mode
	duration time.Duration // of one measurement
	launcher []string      // precedes the command of each client
	lab      *lab.Lab
	api      *client.Client
	network  string            // ID of the network of new services
	address  map[string]string // addresses of the nodes by name
	address6 map[string]string
	ports    uint16   // number of the ports that paths have taken
	reached  sync.Map // the ways that awaitServer has waited for
}

func newNetBench(ctx context.Context, l *lab.Lab, o netOptions, modes []mode) (*netBench, error) {
	b := &netBench{netOptions: o, modes: modes, duration: netTime, lab: l, address: map[string]string{}, address6: map[string]string{}}
	var err error
	if b.sample, err = filepath.Abs(o.sample); err != nil {
		return nil, err
	}
	nodes, err := l.Ls(ctx)
	if err != nil {
		return nil, err
	}
	for _, n := range nodes {
		b.address[n.Name], b.address6[n.Name] = n.Address, n.Address6
	}
	b.api, err = l.MeshdClient("node1")
	return b, err
}

// serveOn runs the server on a node itself, at one of its addresses, until stop is called. It may not listen yet.
func (b *netBench) serveOn(node, addr string) (stop func() error) {
	return b.background(node, exec.Command(b.sample, "bench-serve", "-listen", at(addr, netPort)))
}

// background runs a command on a node until stop is called.
func (b *netBench) background(node string, cmd *exec.Cmd) (stop func() error) {
	done := make(chan error, 1)
	started := make(chan struct{})
	go func() {
		close(started)
		done <- b.lab.Exec(node, cmd)
	}()
	<-started
	return func() error {
		if cmd.Process == nil {
			return <-done
		}
		return errors.Join(cmd.Process.Signal(os.Interrupt), <-done)
	}
}

// tunnelOnly is the node that accepts only packets with VXLAN.
const tunnelOnly = "node3"

// flagged writes a script to dir that runs meshd with one flag on all nodes, and another on tunnelOnly.
func flagged(dir, meshd, everywhere, there string) (string, error) {
	meshd, err := filepath.Abs(meshd)
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "meshd")
	script := fmt.Sprintf("#!/bin/sh\ncase \"$*\" in */%s/*) more=%s;; esac\nexec '%s' \"$@\" %s $more\n", tunnelOnly, there, meshd, everywhere)
	return path, os.WriteFile(path, []byte(script), 0o755)
}

// onNetwork creates a network, to which the services that are created next are attached.
func (b *netBench) onNetwork(ctx context.Context, name string) error {
	n, err := b.api.NetworkCreate(ctx, name, client.NetworkCreateOptions{Driver: "overlay", Scope: "swarm"})
	b.network = n.ID
	return err
}

func at(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }
