package main

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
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

// netBench is a started lab, and what is measured in it.
type netBench struct {
	options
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

// onNetwork creates a network, to which the services that are created next are attached.
func (b *netBench) onNetwork(ctx context.Context, name string) error {
	n, err := b.api.NetworkCreate(ctx, name, client.NetworkCreateOptions{Driver: "overlay", Scope: "swarm"})
	b.network = n.ID
	return err
}

func at(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }
