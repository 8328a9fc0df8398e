package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/bench/table"
)

const (
	byDNAT = "DNAT"
	// dnatNode is first an idle worker. Then it leaves the cluster, and forwards ports with nftables.
	dnatNode   = tunnelOnly
	dnatServer = "198.51.100.2"
	// manyClients are further addresses of the lab's client.
	manyClients = "100.64.0.0/16"
	rateRow     = "new connections/s"
)

// connectionBench compares a published port on taskNode to DNAT on dnatNode. Both lead to a container on the same node.
type connectionBench struct{ sleepBench }

// benchConnections prints the chosen figures.
func benchConnections(ctx context.Context, n *netBench) error {
	b := &connectionBench{sleepBench{script{netBench: n}, table.New(byDNAT, ourName)}}
	defer b.table.Print(os.Stdout, goalOf)
	b.note("idle worker: eBPF maps, MiB", ourName, b.memoryOn(dnatNode, func(u use) float64 { return u.maps }))
	b.note("idle worker: meshd's anonymous memory and maps, MiB", ourName, b.memoryOn(dnatNode, func(u use) float64 { return u.anonymous }))
	b.forwardByDNAT(ctx)
	return b.measureFigures(ctx, "tasks,rate,million", map[string]func(context.Context){
		"tasks": b.idleTasks, "rate": b.smallTable, "million": b.million,
	})
}

func (b *connectionBench) meshdOn(node string) (use, error) {
	return (&rival{netBench: b.netBench}).useOn(node, lab.Meshd)
}

func (b *connectionBench) memoryOn(node string, part func(use) float64) func() (float64, error) {
	return func() (float64, error) {
		u, err := b.meshdOn(node)
		return part(u), err
	}
}

// forwardByDNAT sets up dnatNode with a server in a plain container. Like a task, that has a network with Docker's resolver,
// whose rules turn on connection tracking inside the container.
func (b *connectionBench) forwardByDNAT(ctx context.Context) {
	b.on(ctx, dnatNode, b.beside("meshctl"), "swarm", "leave")
	b.on(ctx, dnatNode, "docker", "network", "create", "--internal", "plain")
	b.on(ctx, dnatNode, "docker", "run", "--detach", "--name=plain", "--network=plain", "--entrypoint=sample", benchImage, "bench-serve")
	b.on(ctx, dnatNode, "sh", "-ec", fmt.Sprintf(`
		timeout 60 sh -c 'while ip link show mesh-vx0 >/dev/null 2>&1; do sleep 0.2; done'
		ip netns attach plain $(docker inspect --format '{{.State.Pid}}' plain)
		ip link add plain up type veth peer name eth9 netns plain
		ip address add 198.51.100.1/24 dev plain
		ip -n plain address add %[1]s/24 dev eth9
		ip -n plain link set eth9 up
		ip -n plain route replace default via 198.51.100.1
		sleep 1
		echo 1 >/proc/sys/net/ipv4/ip_forward
		nft 'table ip plain { chain ports { type nat hook prerouting priority -100
			tcp dport %[2]d dnat to %[1]s:%[3]d; tcp dport %[4]d dnat to %[1]s; }; }'`, dnatServer, published, netPort, craftedPort))
}

// publishServer creates the service behind the published ports.
func (b *connectionBench) publishServer(ctx context.Context) {
	flags := fmt.Sprintf("-p %d:%d -p %[3]d:%[3]d --entrypoint=sample", published, netPort, craftedPort)
	b.create(ctx, "server", flags, benchImage, "bench-serve")
}

func (b *connectionBench) smallTable(ctx context.Context) {
	b.publishServer(ctx)
	b.rates("")
	if b.base != nil {
		b.step(func() error { return b.againstBase(ctx) })
	}
	b.meshctl(ctx, "service", "rm", "server")
}

// againstBase measures the published ports of both builds in turn, and fails if this one takes fewer new connections.
func (b *connectionBench) againstBase(ctx context.Context) error {
	base := &connectionBench{sleepBench{script: script{netBench: b.base}}}
	base.publishServer(ctx)
	if base.err != nil {
		return base.err
	}
	t := table.New(baseName, ourName)
	err := b.takeTurns(t, "%d at a time, "+rateRow, base.portOn(taskNode))
	if err != nil {
		return err
	}
	return t.CompareBuilds(os.Stdout)
}

// portOn returns the way from the lab's client to the published port of a node.
func (b *connectionBench) portOn(node string) way {
	return way{lab: b.lab, node: lab.Client, target: at(b.address[node], published)}
}

func (b *connectionBench) connect(w way, clients int) (float64, error) {
	return b.once(w, mode{name: "connect", per: 1, streams: clients})
}

// rates compares meshd to DNAT.
func (b *connectionBench) rates(suffix string) {
	b.step(func() error { return b.takeTurns(b.table, rateRow+", %d at a time"+suffix, b.portOn(dnatNode)) })
}

// takeTurns measures new connections on another way, for the table's first column, and at meshd's published port. row is a format for
// the number of clients.
func (b *connectionBench) takeTurns(t *table.Table, row string, other way) error {
	columns, ways := []string{t.Columns[0], ourName}, map[string]way{t.Columns[0]: other, ourName: b.portOn(taskNode)}
	b.duration = netTime / 4 // the speed of a machine changes from second to second
	for range b.rounds {
		for _, clients := range []int{1, 8} {
			for _, column := range columns {
				rate, err := b.connect(ways[column], clients)
				if err != nil {
					return err
				}
				t.Add(fmt.Sprintf(row, clients), column, rate)
			}
		}
		slices.Reverse(columns)
	}
	return nil
}

// cpuDuring returns the CPU time of meshd on taskNode during a function.
func (b *connectionBench) cpuDuring(do func()) (seconds float64) {
	b.step(func() error {
		before, err := b.meshdOn(taskNode)
		do()
		after, err2 := b.meshdOn(taskNode)
		seconds = after.cpu - before.cpu
		return errors.Join(b.err, err, err2)
	})
	return seconds
}

// idleCPU returns the percentage of a core that meshd takes in two minutes, in which Go collects garbage at least once.
func (b *connectionBench) idleCPU() float64 {
	const period = 2 * time.Minute
	b.cpuDuring(func() { time.Sleep(idleTime) })
	return 100 * b.cpuDuring(func() { time.Sleep(period) }) / period.Seconds()
}

// idleTasks compares meshd with one task of each of 11 services to meshd with ten of each. One service has volumes.
func (b *connectionBench) idleTasks(ctx context.Context) {
	const services, idleRow, startRow = 11, "idle meshd, % of a core", "meshd's CPU time for the start of one more task, ms"
	t := table.New("11 tasks", "110 tasks")
	b.meshctl(ctx, "network", "create", "--driver=overlay", "tasks")
	names, flags := []string{}, "--network=tasks --mount=source=data{{.Task.Slot}},target=/data"
	for i := range services {
		names = append(names, fmt.Sprint("idle", i))
		b.create(ctx, names[i], flags, benchImage)
		flags = "--network=tasks"
	}
	for i, replicas := range []int{1, 10} {
		for _, name := range names {
			b.meshctl(ctx, "service", "scale", fmt.Sprint(name, "=", replicas))
		}
		t.Add(idleRow, t.Columns[i], b.idleCPU())
		for more := range 5 {
			start := func() { b.meshctl(ctx, "service", "scale", fmt.Sprint(names[1], "=", replicas+more+1)) }
			t.Add(startRow, t.Columns[i], 1000*b.cpuDuring(start))
		}
	}
	b.meshctl(ctx, append([]string{"service", "rm"}, names...)...)
	b.await(ctx, func() { b.on(ctx, taskNode, "sh", "-c", `test -z "$(docker ps --quiet)"`) })
	if b.err == nil {
		t.Print(os.Stdout, goalOf)
		fmt.Println()
	}
}
