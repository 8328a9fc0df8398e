package main

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// joinsAtOnce is how many nodes join at the same time.
	joinsAtOnce = 16
	// joinTries is how often a node tries to join. Managers may be busy.
	joinTries = 20
	// firstAddr is the address of the first node. It is link-local and has no zone, so the probes of lost nodes fail without a packet.
	firstAddr = "fe80::1"
)

// agentsState is what the process with the agents reports to the coordinator.
type agentsState struct {
	Joined, Sessions int64
	// Run is the number of tasks that the nodes report as running.
	Run int64
	// Probe describes the newest task of a probe.
	Probe probeState
	// Rule describes the newest change of a rule.
	Rule ruleState
}

// counters are the figures of agentsState. All nodes update them.
type counters struct {
	joined, sessions, run atomic.Int64
	loaded                atomic.Bool
	probe                 probe
	rule                  ruleProbe
}

// runAgents simulates the agents of many nodes.
func runAgents(ctx context.Context, args []string) error {
	f := flag.NewFlagSet(roleAgents, flag.ContinueOnError)
	dir := f.String("dir", "", "directory for the certificates of the nodes")
	count := f.Int("count", 0, "number of nodes")
	managers := f.String("managers", "", "addresses of the managers as host:port, separated by commas")
	token := f.String("token", "", "join token")
	start := f.Duration("start", 0, "how long a container takes to start")
	if err := f.Parse(args); err != nil {
		return err
	}
	ctx, end := context.WithCancel(ctx)
	defer end()
	g, life := errgroup.WithContext(ctx)
	total := counters{probe: probe{nodes: *count}}
	addrs := strings.Split(*managers, ",")
	kills := make([]context.CancelFunc, *count)
	turns := make(chan struct{}, joinsAtOnce)
	at := netip.MustParseAddr(firstAddr)
	for i := range *count {
		n := newNode(fmt.Sprintf("sim%04d", i), at, addrs)
		n.first, n.start, n.total = i, *start, &total
		at = at.Next()
		var powered context.Context
		powered, kills[i] = context.WithCancel(life)
		g.Go(func() error {
			turns <- struct{}{}
			err := n.join(life, filepath.Join(*dir, n.name), *token)
			for try := 1; err != nil && try < joinTries && life.Err() == nil; try++ {
				tick.Sleep(life, again)
				err = n.join(life, filepath.Join(*dir, n.name), *token)
			}
			<-turns
			if err != nil {
				return err
			}
			total.joined.Add(1)
			return n.run(powered)
		})
	}
	g.Go(func() error { return tellAgents(life, &total, os.Stdout) })
	go func() {
		obey(os.Stdin, kills, &total)
		end() // the coordinator has ended
	}()
	if err := g.Wait(); ctx.Err() == nil {
		return err
	}
	return nil
}

// commandLoad makes nodes report connections.
const commandLoad = "load"

// obey reads commands from r. "kill N" ends the first N nodes as if they lost power.
func obey(r io.Reader, kills []context.CancelFunc, total *counters) {
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		if lines.Text() == commandLoad {
			total.loaded.Store(true)
			continue
		}
		var n int
		if _, err := fmt.Sscanf(lines.Text(), "kill %d", &n); err != nil || n > len(kills) {
			fmt.Fprintf(os.Stderr, "agents: unknown command %q\n", lines.Text())
			continue
		}
		for _, kill := range kills[:n] {
			kill()
		}
	}
}

func tellAgents(ctx context.Context, total *counters, w io.Writer) error {
	enc := json.NewEncoder(w)
	tick := time.NewTicker(tellEvery)
	defer tick.Stop()
	var told agentsState
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		now := agentsState{Joined: total.joined.Load(), Sessions: total.sessions.Load(), Run: total.run.Load(), Probe: total.probe.state(), Rule: total.rule.state()}
		if now == told {
			continue
		}
		told = now
		if err := enc.Encode(now); err != nil {
			return err
		}
	}
}

// join joins the node to the cluster.
func (n *node) join(ctx context.Context, dir, token string) error {
	k, err := joinAs(ctx, dir, n.addrs[n.first%len(n.addrs)], token, admission.Candidate{
		Description: describe(n.name, 64), Addr: netip.AddrPortFrom(n.at, 2377).String(), DataAddr: n.at,
	})
	if err != nil {
		return fmt.Errorf("%s joins: %w", n.name, err)
	}
	n.with(k).client.Over(sourceOf(n.first))
	return nil
}

// describe returns the description of a machine with the given number of CPUs.
func describe(name string, cpus int64) swarm.NodeDescription {
	return store.WithVersion(swarm.NodeDescription{
		Hostname:  name,
		Platform:  swarm.Platform{OS: "linux", Architecture: "x86_64"},
		Resources: swarm.Resources{NanoCPUs: cpus * 1e9, MemoryBytes: cpus << 32},
		Engine: swarm.EngineDescription{EngineVersion: "28.0.0", Plugins: []swarm.PluginDescription{
			store.Plugin(capability.NetworkPolicy), store.Plugin(capability.EBPF),
		}},
	}, "0.1.0")
}
