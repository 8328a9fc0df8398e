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
	"path/filepath"
	"slices"

	"github.com/meshd/meshd/overlay/wireguard"
	"github.com/meshd/meshd/test/bench/rig"
	"github.com/meshd/meshd/test/bench/table"
)

func main() {
	helpers := map[string]func([]string) error{wireguard.HelperCommand: wireguard.Serve, rawCommand: makeRaw}
	if len(os.Args) > 1 && helpers[os.Args[1]] != nil {
		rig.Exit(helpers[os.Args[1]](os.Args[2:]))
	}
	rig.Main(run)
}

// options holds the flags and the labs of a run.
type options struct {
	rounds, tasks, updates, scaleDowns        int
	figures, sample, meshd, traefik, registry string

	rig     *rig.Rig
	cluster rig.Options // of each lab with meshd
	base    *netBench   // runs the build to compare with, or is nil
}

// benchmark is a measurement and the size of the lab that it needs.
type benchmark struct {
	nodes, managers int
	run             func(context.Context, *netBench) error
}

func benchmarks(nodes int) map[string]benchmark {
	return map[string]benchmark{
		"address": {3, 3, benchAddress}, "connections": {3, 1, benchConnections}, "create": {3, 3, benchCreate},
		"deploy": {nodes, 1, benchDeploy}, "devices": {3, 1, benchDevices}, "encryption": {2, 1, benchEncryption},
		"failover": {failoverNodes, 3, benchFailover}, "net": {3, 1, benchNet}, "primary": {3, 3, benchPrimary},
		"responses": {3, 1, benchResponses}, "sleep": {3, 1, benchSleep}, "socket": {1, 1, benchSocket},
		"steady": {3, 3, benchSteady}, "swarm": {nodes, 1, benchSwarm}, "turnover": {nodes, 1, benchTurnover},
		"volumes": {3, 1, benchVolumes}, "vpn": {2, 1, benchVPN},
	}
}

func run(ctx context.Context) (err error) {
	o := options{rig: new(rig.Rig)}
	flag.IntVar(&o.rounds, "rounds", 7, "number of measurements per figure")
	flag.StringVar(&o.meshd, "meshd", "bin/meshd", "path of the daemon to measure")
	base := flag.String("base", "", "connections, create, swarm, net, socket, vpn: directory with the programs of a build to compare with")
	flag.StringVar(&o.rig.Image, "image", "build/sample.tar", "image of the containers")
	flag.StringVar(&o.sample, "sample", "bin/sample", "path of the program that runs on the nodes themselves")
	flag.IntVar(&o.tasks, "tasks", 10, "swarm: number of tasks of the service that is updated and loses tasks")
	flag.StringVar(&o.figures, "figures", "", "swarm: what to measure, separated by commas: "+
		"create, engine, idle, requests, update, container, worker; volumes: large, small, pause, backup, recovery; "+
		"create: replicas, volume; connections: tasks, rate, million; sleep: wake, step, awake, idle; all if empty")
	nodes := flag.Int("nodes", 3, "deploy, swarm, turnover: number of nodes of each cluster")
	flag.IntVar(&o.updates, "updates", 50, "turnover: number of rolling updates")
	flag.IntVar(&o.scaleDowns, "scaledowns", 20, "turnover: number of times that the service loses most of its tasks")
	flag.StringVar(&o.traefik, "traefik", "build/bench/conda/bin/traefik", "turnover: path of Traefik")
	flag.StringVar(&o.registry, "registry", "build/registry/usr/bin/docker-registry", "deploy: path of the registry for Docker Swarm")
	encrypted := flag.Bool("encrypted", false, "let the nodes encrypt, as by default, instead of trusting the lab's subnet")
	flag.Parse()
	if flag.Arg(0) == "scale" {
		return benchScale(ctx, *base, o.rounds, flag.Args()[1:])
	}
	measure, ok := benchmarks(*nodes)[flag.Arg(0)]
	if !ok {
		return errors.New("name a benchmark: address, steady, connections, create, deploy, devices, net, encryption, failover, " +
			"primary, responses, scale, sleep, socket, swarm, turnover, volumes or vpn")
	}
	o.sample, err = filepath.Abs(o.sample)
	if err != nil {
		return err
	}
	o.cluster = clusterFor(flag.Arg(0), measure, *encrypted)
	defer func() { err = errors.Join(err, o.rig.Close(ctx)) }()
	if *base != "" {
		if !slices.Contains([]string{"connections", "create", "swarm", "net", "socket", "vpn"}, flag.Arg(0)) || o.rounds < table.MinRounds {
			return fmt.Errorf("-base needs the benchmark connections, create, swarm, net, socket or vpn, and at least %d rounds", table.MinRounds)
		}
		o.base, err = o.meshdLab(ctx, "benchbase", filepath.Join(*base, "meshd"))
		if err != nil {
			return err
		}
	}
	b, err := o.meshdLab(ctx, "bench", o.meshd)
	if err != nil {
		return err
	}
	return measure.run(ctx, b)
}
