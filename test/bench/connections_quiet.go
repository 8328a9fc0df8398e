package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"time"

	"github.com/prometheus/procfs"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

const (
	quietPort, craftedPort = 7004, 7005
	// A process may not have many descriptors, so the real sockets belong to many clients and tasks.
	quietClients, socketsPerClient = 25, 10_000
	quietTotal, shortTotal         = 1_000_000, 1_000_000
	// quietByDNAT leaves room for short connections within the kernel's default limit, which only the host could change.
	quietByDNAT = 200_000
)

// million fills both tables with quiet connections, lets short ones pass, and counts the quiet ones that still work.
func (b *connectionBench) million(ctx context.Context) {
	b.publishServer(ctx)
	flags := fmt.Sprintf("-p %d:%d --replicas=%d --ulimit=nofile=16000 --entrypoint=sample", quietPort, netPort, quietClients)
	b.create(ctx, "quiet", flags, benchImage, "bench-serve")
	b.on(ctx, lab.Client, "ip", "route", "add", "local", manyClients, "dev", "lo")
	client := b.on(ctx, lab.Client, "sh", "-c", `ip -4 -o address show eth0 | sed 's/.*inet //; s,/.*,,'`)
	for _, node := range []string{taskNode, dnatNode} {
		b.on(ctx, node, "ip", "route", "add", manyClients, "via", client)
	}
	pid := b.on(ctx, taskNode, "sh", "-c", "docker inspect --format '{{.State.Pid}}' $(docker ps --quiet --filter name=server)")
	ours := b.craft(ctx, ourName, taskNode, "/proc/"+pid+"/ns/net", quietTotal-quietClients*socketsPerClient)
	theirs := b.craft(ctx, byDNAT, dnatNode, "/run/netns/plain", quietByDNAT)
	var sockets []func() (int, error)
	for i := range quietClients {
		sockets = append(sockets, b.openSockets(ctx, fmt.Sprint("100.64.255.", i+1)))
	}
	b.rates(", beside the quiet ones")
	b.duration = 10 * time.Second
	for short := 0.0; short < shortTotal && b.err == nil; {
		var rate float64
		rate, b.err = b.connect(b.portOn(taskNode), 8)
		short += rate * b.duration.Seconds()
	}
	b.table.Add("idle meshd with the quiet connections, % of a core", ourName, b.idleCPU())
	kept := ours()
	for _, count := range sockets {
		n, err := count()
		kept, b.err = kept+n, errors.Join(b.err, err)
	}
	b.table.Add(fmt.Sprintf("quiet connections that work, of %d", quietByDNAT), byDNAT, float64(theirs()))
	b.table.Add(fmt.Sprintf("quiet connections that work, of %d, after %d short ones", quietTotal, shortTotal), ourName, float64(kept))
	if b.err == nil && kept != quietTotal {
		b.err = fmt.Errorf("%d quiet connections were lost", quietTotal-kept)
	}
}

// openSockets opens quiet connections from an address. The returned function ends them, and counts those that worked.
func (b *connectionBench) openSockets(ctx context.Context, from string) (count func() (int, error)) {
	count = func() (int, error) { return 0, nil }
	b.step(func() error {
		in, end, err := os.Pipe()
		if err != nil {
			return err
		}
		out, printed := io.Pipe()
		target := at(b.address[taskNode], quietPort)
		cmd := exec.CommandContext(ctx, b.sample, "bench-quiet", "-from", from, "-n", fmt.Sprint(socketsPerClient), target)
		cmd.Stdin, cmd.Stdout, cmd.Stderr = in, printed, os.Stderr
		go func() { printed.CloseWithError(errors.Join(b.lab.Exec(lab.Client, cmd), in.Close())) }()
		count = func() (n int, err error) {
			if err = end.Close(); err == nil {
				_, err = fmt.Fscanln(out, &n)
			}
			return n, err
		}
		_, err = fmt.Fscanln(out, new(int))
		return err
	})
	return count
}

var countedPackets = regexp.MustCompile(`packets (\d+)`)

// craft makes n handshakes without sockets through a node, to the server in one of its network namespaces. The returned function sends
// a segment in both directions of each connection, and returns the lower number of those that arrive.
func (b *connectionBench) craft(ctx context.Context, column, node, netns string, n int) (count func() int) {
	enter := []string{"nsenter", "--net=" + netns}
	// These rules count the last segments, and hide all from the kernels, which would reset the connections.
	const sink = "table ip %s { chain sink { type filter hook input priority 0; %s tcp flags psh counter; %[2]s drop; }; }"
	b.on(ctx, lab.Client, "nft", fmt.Sprintf(sink, node, fmt.Sprintf("ip saddr %s tcp sport %d", b.address[node], craftedPort)))
	b.on(ctx, node, append(enter, "nft", fmt.Sprintf(sink, node, fmt.Sprint("tcp dport ", craftedPort)))...)
	// meshd would find that these connections have no sockets. It takes a container with a bridge for one whose sockets are elsewhere.
	b.on(ctx, node, append(enter, "ip", "link", "add", "elsewhere", "up", "type", "bridge")...)
	server := b.on(ctx, node, append(enter, "sh", "-c", `ip -o route get 100.64.0.1 | sed 's/.*src //; s/ .*//'`)...)
	var c crafter
	b.note("kernel memory that a connection adds, bytes", column, func() (float64, error) {
		engines, err := b.lab.Processes(node, lab.Engine)
		if err != nil {
			return 0, err
		}
		c = crafter{
			clientNS: "/run/netns/" + b.lab.Name() + "-" + lab.Client, serverNS: fmt.Sprintf("/proc/%d/root%s", engines[0], netns),
			entry: netip.MustParseAddr(b.address[node]), server: netip.MustParseAddr(server), connections: n,
		}
		grown, err := slabGrowth(func() error { return c.play(handshake()) })
		return grown / float64(n), err
	})
	return func() int {
		b.step(func() error { return c.play(signsOfLife()) })
		list, least := []string{"nft", "list", "table", "ip", node}, n
		for _, rules := range []string{b.on(ctx, lab.Client, list...), b.on(ctx, node, append(enter, list...)...)} {
			arrived := 0
			if match := countedPackets.FindStringSubmatch(rules); match != nil {
				arrived, _ = strconv.Atoi(match[1]) // it has only digits
			}
			least = min(least, arrived)
		}
		return least
	}
}

// slabGrowth returns by how many bytes the kernel's objects grow during a function.
func slabGrowth(do func() error) (float64, error) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return 0, err
	}
	before, err := proc.Meminfo()
	if err := errors.Join(err, do()); err != nil {
		return 0, err
	}
	after, err := proc.Meminfo()
	if err != nil {
		return 0, err
	}
	return float64(*after.SUnreclaimBytes) - float64(*before.SUnreclaimBytes), nil
}
