// Command bench compares a running cluster to the layers below it or to Docker Swarm. It measures both alternately
// in the same run and prints medians with their ratio, because absolute figures
// depend on the machine and its load, but ratios hardly do.
//
//	bench address   the pause of a floating address after a power cut, against
//	                keepalived
//	bench steady    false moves of both addresses while all processors are busy
//	bench connections
//	                a million quiet connections, new connections and memory, against
//	                DNAT; and an idle meshd with 110 tasks, against 11
//	bench create    service create --replicas N until all tasks run, against N
//	                containers started straight through the engines' API; and the
//	                first start and the restart of a task with a volume
//	bench deploy    from a finished build until all nodes serve it: Docker Swarm
//	                with a registry, and meshd without
//	bench net       the CPU time for packets on each path, against the bare nodes,
//	                plain Docker and Docker Swarm; and the throughput of a stream
//	bench vpn       a stream between tasks whose nodes are in a VPN, against one
//	                between the nodes
//	bench encryption
//	                one stream and eight, round trips and new connections on an
//	                encrypted network, against a clear one and a bare WireGuard
//	                device between the same nodes
//	bench devices   a laptop's tunnel to a task, against plain WireGuard to its node
//	bench failover  power cuts of the leader and of workers, until others have
//	                taken over
//	bench primary   from the promotion of a database to the first write, against
//	                HAProxy; and pgbench through its name, against its address
//	bench responses round trips that are counted as responses of HTTP, against others
//	bench scale     the managers' memory and processor time in test/bench/scale, against
//	                the base; further arguments go to that program
//	bench sleep     a wake against docker start, a step in load, and the cost of
//	                services that sleep or could
//	bench socket    docker ps, exec, logs, cp and build through meshd, against the engine
//	bench swarm     create, update, failures, requests, DNS, idle daemons: the
//	                same services on Docker Swarm and on meshd
//	bench turnover  calls by host name that are lost while a service changes:
//	                with Traefik on Docker Swarm and with meshd
//	bench volumes   moves against rsync and against a restart in place, and
//	                backups against restic alone
//
// With -base, connections, create, swarm, socket and net also measure another build of meshd, and
// fail if this one is worse by more than the noise of the run, or for net by 10 %.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/overlay/wireguard"
	"github.com/meshd/meshd/test/support/labname"
)

func main() {
	if code, ran := lab.Reexec(); ran {
		os.Exit(code)
	}
	if len(os.Args) > 1 {
		if become := map[string]func([]string) error{wireguard.HelperCommand: wireguard.Serve, rawCommand: makeRaw}[os.Args[1]]; become != nil {
			exit(become(os.Args[2:]))
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	exit(run(ctx))
}

func exit(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// benchmark is a measurement and the size of the lab that it needs.
type benchmark struct {
	nodes, managers int
	run             func(context.Context, *lab.Lab) error
}

var encrypted = flag.Bool("encrypted", false, "let the nodes encrypt, as by default, instead of trusting the lab's subnet")

func run(ctx context.Context) error {
	rounds := flag.Int("rounds", 7, "number of measurements per figure")
	meshd := flag.String("meshd", "bin/meshd", "path of the daemon to measure")
	base := flag.String("base", "", "connections, create, swarm, net, socket, vpn: directory with the programs of a build to compare with")
	image := flag.String("image", "build/sample.tar", "image of the containers")
	sample := flag.String("sample", "bin/sample", "path of the program that runs on the nodes themselves")
	tasks := flag.Int("tasks", 10, "swarm: number of tasks of the service that is updated and loses tasks")
	figures := flag.String("figures", "", "swarm: what to measure, separated by commas: "+
		"create, engine, idle, requests, update, container, worker; volumes: large, small, pause, backup, recovery; "+
		"create: replicas, volume; connections: tasks, rate, million; sleep: wake, step, awake, idle; all if empty")
	nodes := flag.Int("nodes", 3, "deploy, swarm, turnover: number of nodes of each cluster")
	updates := flag.Int("updates", 50, "turnover: number of rolling updates")
	scaleDowns := flag.Int("scaledowns", 20, "turnover: number of times that the service loses most of its tasks")
	traefik := flag.String("traefik", "build/bench/conda/bin/traefik", "turnover: path of Traefik")
	registry := flag.String("registry", "build/registry/usr/bin/docker-registry", "deploy: path of the registry for Docker Swarm")
	flag.Parse()
	if flag.Arg(0) == "scale" {
		return benchScale(ctx, *base, *rounds, flag.Args()[1:])
	}
	options := netOptions{rounds: *rounds, sample: *sample, meshd: *meshd, image: *image}
	measure, ok := map[string]benchmark{
		"address":    {3, 3, func(ctx context.Context, l *lab.Lab) error { return benchAddress(ctx, l, options) }},
		"steady":     {3, 3, func(ctx context.Context, l *lab.Lab) error { return benchSteady(ctx, l, options) }},
		"create":     {3, 3, func(ctx context.Context, l *lab.Lab) error { return benchCreate(ctx, l, options, *figures) }},
		"deploy":     {*nodes, 1, func(ctx context.Context, l *lab.Lab) error { return benchDeploy(ctx, l, options, *registry) }},
		"encryption": {2, 1, func(ctx context.Context, l *lab.Lab) error { return benchEncryption(ctx, l, options) }},
		"failover":   {failoverNodes, 3, func(ctx context.Context, l *lab.Lab) error { return benchFailover(ctx, l, *rounds, *sample) }},
		"net": {3, 1, func(ctx context.Context, l *lab.Lab) error {
			return benchmark{nodes: 3, managers: 1}.inLab(ctx, "benchruled", *meshd, *image, func(ctx context.Context, ruled *lab.Lab) error {
				return benchNet(ctx, l, ruled, options)
			})
		}},
		"vpn": {2, 1, func(ctx context.Context, l *lab.Lab) error { return benchVPN(ctx, l, options) }},
		"swarm": {*nodes, 1, func(ctx context.Context, l *lab.Lab) error {
			return benchSwarm(ctx, l, rivalOptions{options, *tasks, *figures})
		}},
		"turnover": {*nodes, 1, func(ctx context.Context, l *lab.Lab) error {
			return benchTurnover(ctx, l, turnoverOptions{options, *updates, *scaleDowns, *traefik})
		}},
		"connections": {3, 1, func(ctx context.Context, l *lab.Lab) error { return benchConnections(ctx, l, options, *figures) }},
		"devices":     {3, 1, func(ctx context.Context, l *lab.Lab) error { return benchDevices(ctx, l, options) }},
		"primary":     {3, 3, func(ctx context.Context, l *lab.Lab) error { return benchPrimary(ctx, l, options) }},
		"responses":   {3, 1, func(ctx context.Context, l *lab.Lab) error { return benchResponses(ctx, l, options) }},
		"sleep":       {3, 1, func(ctx context.Context, l *lab.Lab) error { return benchSleep(ctx, l, options, *figures) }},
		"socket":      {1, 1, func(ctx context.Context, l *lab.Lab) error { return benchSocket(ctx, l, options) }},
		"volumes":     {3, 1, func(ctx context.Context, l *lab.Lab) error { return benchVolumes(ctx, l, options, *figures) }},
	}[flag.Arg(0)]
	if !ok {
		return errors.New("name a benchmark: address, steady, connections, create, deploy, devices, net, encryption, failover, " +
			"primary, responses, scale, sleep, socket, swarm, turnover, volumes or vpn")
	}
	if *base == "" {
		return measure.inLab(ctx, "bench", *meshd, *image, measure.run)
	}
	if !slices.Contains([]string{"connections", "create", "swarm", "net", "socket", "vpn"}, flag.Arg(0)) || *rounds < minRounds {
		return fmt.Errorf("-base needs the benchmark connections, create, swarm, net, socket or vpn, and at least %d rounds", minRounds)
	}
	return measure.inLab(ctx, "benchbase", filepath.Join(*base, "meshd"), *image, func(ctx context.Context, l *lab.Lab) error {
		options.base = l
		return measure.inLab(ctx, "bench", *meshd, *image, measure.run)
	})
}

// inLab calls use with a new lab that runs the given daemon and has the image, and then removes the lab.
func (b benchmark) inLab(ctx context.Context, purpose, meshd, image string, use func(context.Context, *lab.Lab) error) (err error) {
	if _, err := os.Stat(meshd); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "meshd-bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	everywhere, there := "--prefer-offline-images", "" // the lab's engines use no registry
	switch flag.Arg(0) {
	case "net":
		there = "--direct-routing=off"
	case "deploy":
		everywhere = ""
	}
	runs, err := flagged(dir, meshd, everywhere, there)
	if err != nil {
		return err
	}
	name := labname.Of(purpose)
	if err := labname.Clear(ctx, name); err != nil {
		return err
	}
	l, err := lab.Up(ctx, lab.Options{
		Name: name, Nodes: b.nodes, Managers: b.managers, Meshd: runs, Progress: os.Stderr,
		EngineBridge: flag.Arg(0) == "net", Bare: flag.Arg(0) == "vpn",
		Trusted: !*encrypted && flag.Arg(0) != "encryption",
	})
	defer func() {
		err = errors.Join(err, lab.Down(context.WithoutCancel(ctx), name, os.Stderr))
	}()
	if err != nil {
		return err
	}
	if err := l.Load(ctx, image); err != nil {
		return err
	}
	return use(ctx, l)
}
