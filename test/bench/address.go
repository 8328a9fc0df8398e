package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/bench/table"
	"github.com/meshd/meshd/test/support/probe"
)

const (
	keepalived   = "keepalived"
	addressPause = "pause after a power cut of the holder, s"
)

// addressBench has two addresses on the same three nodes and for the same service. keepalived moves one, and meshd the other.
type addressBench struct {
	script
	addrs map[string]string // by who moves it
}

func newAddressBench(ctx context.Context, n *netBench) *addressBench {
	b := &addressBench{script: script{netBench: n}}
	free := netip.MustParseAddr(b.address["node3"]).Next()
	b.addrs = map[string]string{ourName: free.String(), keepalived: free.Next().String()}
	b.step(func() error { return n.lab.Load(ctx, "build/bench/keepalived.tar") })
	for node, priority := range map[string]string{"node1": "150", "node2": "100", "node3": "50"} { // equal ones would take over at the same time
		b.on(ctx, node, "docker", "run", "--detach", "--restart=always", "--network=host", "--cap-add=NET_ADMIN",
			"--env=ADDRESS="+b.addrs[keepalived], "--env=PRIORITY="+priority, "bench/keepalived")
	}
	b.meshctl(ctx, "service", "create", "--name=web", "--mode=global", "--publish=8080:8080", benchImage)
	b.meshctl(ctx, "address", "create", b.addrs[ourName])
	time.Sleep(2 * settle) // for keepalived's first election
	return b
}

// holder waits until each node has a task and exactly one has an address, and returns that one.
func (b *addressBench) holder(ctx context.Context, mover string) (holder string) {
	b.await(ctx, func() {
		holders := 0
		for node := range b.address {
			if b.on(ctx, node, "ip", "address", "show", "dev", "eth0", "to", b.addrs[mover]) != "" {
				holder, holders = node, holders+1
			}
		}
		b.step(func() error {
			tasks, err := runningTasks(ctx, b.api, "web")
			if err == nil && (holders != 1 || len(tasks) != len(b.address)) {
				return fmt.Errorf("%d nodes have the address of %s, and %d tasks run", holders, mover, len(tasks))
			}
			return err
		})
	})
	return holder
}

// during runs a client for each address during an event. The target is a format for the address.
func (b *addressBench) during(target string, every time.Duration, event func()) map[string]*probe.Probe {
	probes := map[string]*probe.Probe{}
	for mover, addr := range b.addrs {
		b.step(func() (err error) {
			probes[mover], err = probe.Start(b.lab, probe.Spec{Node: lab.Client, Sample: b.sample, Target: fmt.Sprintf(target, addr), Every: every, Timeout: time.Second / 2})
			return err
		})
	}
	b.step(func() error { event(); return b.err })
	for _, p := range probes {
		b.step(p.Stop)
	}
	return probes
}

// benchAddress cuts the power of a node that has both addresses.
func benchAddress(ctx context.Context, n *netBench) error {
	b, t := newAddressBench(ctx, n), table.New(keepalived, ourName)
	for range n.rounds {
		node := b.holder(ctx, keepalived)
		if b.holder(ctx, ourName) != node {
			b.meshctl(ctx, "address", "move", b.addrs[ourName], "--to", node)
		}
		var cut time.Time
		probes := b.during("http://%s:8080/", 10*time.Millisecond, func() {
			time.Sleep(settle + rand.N(time.Second)) // at any phase of the timers
			cut = time.Now()
			b.err = n.lab.Kill(ctx, node)
			time.Sleep(2 * settle)
		})
		b.step(func() error { return n.lab.Start(ctx, node) })
		if b.err != nil {
			return b.err
		}
		for mover, p := range probes {
			pause := p.Pause(cut)
			if pause == 0 || pause > 2*settle-time.Second {
				return fmt.Errorf("the address of %s has not moved from %s: calls failed for %v", mover, node, pause)
			}
			t.Add(addressPause, mover, pause.Seconds())
		}
		time.Sleep(2 * settle) // keepalived takes its address back
	}
	t.Print(os.Stdout, goalOf)
	return nil
}

// benchSteady keeps all processors busy for a minute in each round, and counts how often other nodes respond to ARP for an address.
func benchSteady(ctx context.Context, n *netBench) error {
	b := newAddressBench(ctx, n)
	b.holder(ctx, keepalived)
	probes := b.during("arp://%s", time.Second/5, func() { spin(ctx, time.Duration(n.rounds)*time.Minute) })
	if b.err != nil {
		return b.err
	}
	table.Head(os.Stdout, "", "ARP requests", "with a response", "moves")
	for _, mover := range []string{keepalived, ourName} {
		var responders []string
		all := probes[mover].Between(time.Time{}, time.Now())
		for _, s := range all {
			if s.OK {
				responders = append(responders, s.What)
			}
		}
		moves := len(slices.Compact(slices.Clone(responders))) - 1
		table.Row(os.Stdout, mover, fmt.Sprint(len(all)), fmt.Sprint(len(responders)), fmt.Sprint(moves))
		if mover == ourName && moves != 0 {
			return fmt.Errorf("the address has not stayed on one node: %v", slices.Compact(responders))
		}
	}
	return ctx.Err()
}

func spin(ctx context.Context, while time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, while)
	defer cancel()
	var loops sync.WaitGroup
	for range runtime.NumCPU() {
		loops.Go(func() {
			for ctx.Err() == nil {
				runtime.Gosched()
			}
		})
	}
	loops.Wait()
}
