package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/moby/moby/client"
)

const (
	// vpnProgram is wireguard-go as its authors publish it, with the offloads of its TUN device.
	vpnProgram = "build/bench/wireguard"
	throughVPN = "bare nodes, through the VPN"
)

// benchVPN creates a cluster on the addresses of a VPN. It compares a stream between tasks to one between their nodes.
func benchVPN(ctx context.Context, b *netBench) (err error) {
	b.modes = netModes()[:1]
	far, err := overVPN(ctx, b)
	if err != nil {
		return err
	}
	stop := b.serveOn("node2", far)
	defer func() { err = errors.Join(err, stop()) }()
	ours, err := b.pair(ctx, "vpn")
	if err != nil {
		return err
	}
	between := way{name: byVXLAN, node: "node1", pid: ours.caller.pid, target: at(ours.far.addr, netPort), against: []string{throughVPN}}
	between.goal = 0.8
	ways := []way{{name: throughVPN, node: "node1", target: at(far, netPort)}, between}
	if b.base != nil {
		if _, err := overVPN(ctx, b.base); err != nil {
			return err
		}
		theirs, err := b.base.pair(ctx, "vpn")
		if err != nil {
			return err
		}
		between.name, between.lab = byVXLAN+ofBase, b.base.lab
		between.pid, between.target = theirs.caller.pid, at(theirs.far.addr, netPort)
		ways = append(ways, between)
	}
	return b.compare(ctx, ways)
}

// overVPN connects the two nodes of a lab by a VPN, and lets them form a cluster there. It returns the address of the second one.
func overVPN(ctx context.Context, b *netBench) (far string, err error) {
	program, err := filepath.Abs(vpnProgram)
	if err != nil {
		return "", err
	}
	if _, err := b.tunnel(program, "node1", "node2"); err != nil {
		return "", fmt.Errorf("VPN between the nodes: %w", err)
	}
	near, far := rawInside[0].String(), rawInside[1].String()
	if _, err := b.api.SwarmInit(ctx, client.SwarmInitOptions{ListenAddr: "0.0.0.0", AdvertiseAddr: near}); err != nil {
		return "", err
	}
	cluster, err := b.api.SwarmInspect(ctx, client.SwarmInspectOptions{})
	if err != nil {
		return "", err
	}
	worker, err := b.lab.MeshdClient("node2")
	if err != nil {
		return "", err
	}
	_, err = worker.SwarmJoin(ctx, client.SwarmJoinOptions{
		ListenAddr: "0.0.0.0", AdvertiseAddr: far, RemoteAddrs: []string{near}, JoinToken: cluster.Swarm.JoinTokens.Worker,
	})
	return far, err
}
