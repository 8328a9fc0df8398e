package main

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/wireguard"
)

func encryptionModes() []mode {
	const eight = 8
	return slices.Insert(netModes(), 1, mode{"stream", "Gbit/s, eight streams at once", 8e-9, eight})
}

// benchEncryption compares the default path between nodes to a WireGuard device that is configured without meshd.
func benchEncryption(ctx context.Context, b *netBench) (err error) {
	b.modes = encryptionModes()
	raw, err := b.tunnel("", "node1", "node2")
	if err != nil {
		return fmt.Errorf("WireGuard between nodes: %w", err)
	}
	for _, addr := range []string{b.address["node2"], raw.addr} {
		stop := b.serveOn("node2", addr)
		defer func() { err = errors.Join(err, stop()) }()
	}
	if err := b.onNetwork(ctx, "bench"); err != nil {
		return err
	}
	spec := b.replicas("far", 1, "sample", "bench-serve")
	spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: netPort, PublishedPort: published}}}
	far, err := b.start(ctx, spec, "node2")
	if err != nil {
		return err
	}
	caller, err := b.service(ctx, "caller", "node1", "sleep")
	if err != nil {
		return err
	}
	rawNodes := "node to node, " + raw.kind
	ofRaw := []string{rawNodes}
	return b.compare(ctx, []way{
		{name: bareNodes, node: "node1", target: at(b.address["node2"], netPort)},
		{name: rawNodes, node: "node1", target: at(raw.addr, netPort), against: []string{bareNodes}},
		{name: "task to task, " + raw.kind, node: "node1", pid: caller.pid, target: at(far.addr, netPort), against: ofRaw, goal: 0.9},
		{name: "published port, " + raw.kind, node: lab.Client, target: at(b.address["node1"], published), against: ofRaw},
	})
}

// pair is two containers on their own network.
type pair struct{ caller, far instance }

func (b *netBench) pair(ctx context.Context, name string) (p pair, err error) {
	if err := b.onNetwork(ctx, name); err != nil {
		return p, err
	}
	if p.far, err = b.service(ctx, name+"-far", "node2", "sample", "bench-serve"); err != nil {
		return p, err
	}
	p.caller, err = b.service(ctx, name+"-caller", "node1", "sleep")
	return p, err
}

const (
	rawName = "benchwg"
	rawPort = 7004
	// rawMTU is the MTU that meshd sets on its own device: 60 bytes less than that of the lab's links.
	rawMTU = 1440
	// rawCommand is the argument with which this program creates one end of a tunnel on the node where it runs.
	rawCommand = "raw-wireguard"
)

// rawEnd is one end of a WireGuard tunnel between two nodes, as an administrator would configure it.
type rawEnd struct {
	Device wireguard.Device
	Far    netip.Addr // address of the other end inside the tunnel
	// Program creates the device, or is "" for the implementation that meshd uses on this kernel.
	Program string
}

// rawInside has the addresses of the two ends. They are reserved for documentation (RFC 5737).
var rawInside = []netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")}

// rawTunnel has the address of the tunnel's far end and the name of the WireGuard implementation.
type rawTunnel struct{ addr, kind string }

// tunnel creates a WireGuard tunnel between two nodes, with rawEnd.Program at both ends. It is removed with the lab.
func (b *netBench) tunnel(program string, nodes ...string) (t rawTunnel, err error) {
	inside, ends := rawInside, [2]rawEnd{{Program: program}, {Program: program}}
	var keys [2]wireguard.Key
	for i := range ends {
		own, err := wireguard.OpenKeyring("", rawPort) // in memory only
		if err != nil {
			return t, err
		}
		if _, err := own.Follow(0, time.Now()); err != nil {
			return t, err
		}
		keys[i], ends[i].Device, ends[i].Far = own.Public()[0].Key, own.Devices()[0], inside[1-i]
		ends[i].Device.Name, ends[i].Device.Addrs = rawName, inside[i:i+1]
	}
	for i, e := range ends {
		outside, err := netip.ParseAddr(b.address[nodes[1-i]])
		if err != nil {
			return t, err
		}
		e.Device.Peers[keys[1-i]] = wireguard.Peer{Endpoint: netip.AddrPortFrom(outside, rawPort), Allowed: []netip.Addr{e.Far}}
		if t.kind, err = b.makeEnd(nodes[i], e); err != nil {
			return t, err
		}
	}
	t.addr = inside[1].String()
	return t, nil
}

func (b *netBench) makeEnd(node string, e rawEnd) (kind string, err error) {
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	cmd := exec.Command(self, rawCommand)
	var in bytes.Buffer
	if err := gob.NewEncoder(&in).Encode(e); err != nil {
		return "", err
	}
	cmd.Stdin = &in
	return outputOn(b.lab, node, cmd)
}

// makeRaw creates the tunnel end that it reads from stdin and prints the WireGuard implementation.
func makeRaw([]string) error {
	var e rawEnd
	if err := gob.NewDecoder(os.Stdin).Decode(&e); err != nil {
		return err
	}
	links, err := link.Open()
	if err != nil {
		return err
	}
	defer links.Close()
	kind := "the kernel's WireGuard"
	if e.Program != "" { // it returns when the device exists
		kind, err = e.Program, exec.CommandContext(context.Background(), e.Program, rawName).Run()
	}
	if err == nil {
		err = links.PutWireGuard(rawName, rawMTU)
	}
	if errors.Is(err, link.ErrNoWireGuard) {
		kind = "wireguard-go"
		if err = wireguard.Start(rawName, rawMTU); err == nil {
			err = links.PutWireGuard(rawName, rawMTU) // sets the device up
		}
	}
	if err != nil {
		return err
	}
	wg, err := wireguard.Open()
	if err != nil {
		return err
	}
	defer wg.Close()
	if _, err := wg.Put(e.Device); err != nil {
		return err
	}
	// Package link manages only the routes of meshd.
	said, err := exec.Command("ip", "address", "add", e.Device.Addrs[0].String(), "peer", e.Far.String(), "dev", rawName).CombinedOutput()
	if err != nil {
		return fmt.Errorf("ip address add: %w: %s", err, bytes.TrimSpace(said))
	}
	fmt.Println(kind)
	return nil
}
