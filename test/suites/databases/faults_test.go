package databases

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

// fault is one step of a drill. When run returns, all nodes are connected and their daemons run.
type fault struct {
	name string
	run  func(*drill)
}

// kinds has a function for each kind of fault, which chooses its target and duration.
var kinds = []func(*rand.Rand) fault{
	slowShutdown(services, 5, 20), partition, powerCut, reboot, drain, update("start-first"), update("stop-first"), redeploy, restart(lab.Meshd), restart(lab.Engine), scale,
}

// plan returns n faults in rounds, each with all kinds in a random order. In every sixth round, the slow shutdown comes first and takes more than a minute,
// which only the grace period of PostgreSQL allows.
func plan(seed uint64, n int) (faults []fault) {
	rng := rand.New(rand.NewPCG(seed, seed))
	for i := 0; len(faults) < n; i++ {
		round := slices.Clone(kinds)
		shuffled := round
		if i%6 == 0 {
			round[0], shuffled = slowShutdown(servicesOf("postgres"), 70, 80), round[1:]
		}
		rng.Shuffle(len(shuffled), func(a, b int) { shuffled[a], shuffled[b] = shuffled[b], shuffled[a] })
		for _, kind := range round {
			faults = append(faults, kind(rng))
		}
	}
	return faults[:n]
}

func pick[T any](rng *rand.Rand, from []T) T { return from[rng.IntN(len(from))] }

// seconds returns a duration from least to most seconds. Half of them are in the first eighth of the range.
func seconds(rng *rand.Rand, least, most float64) time.Duration {
	return time.Duration(math.Round(least+(most-least)*math.Pow(rng.Float64(), 3))) * time.Second
}

func partition(rng *rand.Rand) fault {
	node, length := pick(rng, nodes), seconds(rng, 2, 40)
	return fault{fmt.Sprintf("partition of %s for %v", node, length), func(d *drill) {
		d.must(d.lab.Partition(node))
		time.Sleep(length)
		d.must(d.lab.Heal())
	}}
}

func powerCut(rng *rand.Rand) fault { return outage(rng, "power cut", (*lab.Lab).Kill) }
func reboot(rng *rand.Rand) fault   { return outage(rng, "reboot", (*lab.Lab).Stop) }

func outage(rng *rand.Rand, name string, stop func(*lab.Lab, context.Context, string) error) fault {
	first, length := rng.IntN(len(nodes)), seconds(rng, 1, 12)
	return fault{fmt.Sprintf("%s of %s for %v", name, nodes[first], length), func(d *drill) {
		node := nodes[first]
		if slices.ContainsFunc(d.shutdowns, func(s shutdown) bool { return s.node == node && s.long() && s.lasts() }) {
			node = nodes[(first+1)%len(nodes)]
			d.t.Logf("%s takes its place, so that the long shutdown is not cut short", node)
		}
		d.must(stop(d.lab.Lab, d.t.Context(), node))
		time.Sleep(length)
		d.must(d.lab.Start(d.t.Context(), node))
	}}
}

func drain(rng *rand.Rand) fault {
	node, length := pick(rng, nodes), seconds(rng, 1, 12)
	return fault{fmt.Sprintf("drain of %s for %v", node, length), func(d *drill) {
		d.operate("node", "update", "--availability", "drain", node)
		time.Sleep(length)
		d.operate("node", "update", "--availability", "active", node)
	}}
}

// update replaces the tasks of one service of each stack. It keeps the limits per node: without them, a drain would gather volumes on one
// node, whose tasks could not all run after the next deploy. So only single replicas have room to start first.
func update(order string) func(*rand.Rand) fault {
	return func(rng *rand.Rand) fault {
		var names []string
		for _, stack := range stacks {
			names = append(names, pick(rng, servicesOf(stack)).name)
		}
		return fault{fmt.Sprintf("%s update of %v", order, names), func(d *drill) {
			for _, name := range names {
				d.replaceTasks(name, "--update-order", order, "--update-parallelism", "1")
			}
		}}
	}
}

func (d *drill) replaceTasks(service string, flags ...string) {
	d.operate(slices.Concat([]string{"service", "update", "--detach", "--no-resolve-image", "--force"}, flags, []string{service})...)
}

func redeploy(rng *rand.Rand) fault {
	stack := pick(rng, stacks)
	return fault{"stack rm and deploy of " + stack, func(d *drill) {
		d.operate("stack", "rm", stack)
		d.deploy(stack)
	}}
}

func restart(daemon string) func(*rand.Rand) fault {
	return func(rng *rand.Rand) fault {
		node, signal := pick(rng, nodes), pick(rng, []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL})
		return fault{fmt.Sprintf("restart of %s on %s (%v)", daemon, node, signal), func(d *drill) {
			d.restartDaemon(node, daemon, signal)
		}}
	}
}

func (d *drill) restartDaemon(node, daemon string, signal syscall.Signal) {
	ctx, cancel := context.WithTimeout(d.t.Context(), patience)
	defer cancel()
	d.must(d.lab.Signal(ctx, node, daemon, signal))
	d.must(d.lab.WaitEnded(ctx, node, daemon))
	d.must(d.lab.Start(ctx, node))
}

// scale changes which node has the fewest tasks, and so where the scheduler would like to put the next one.
func scale(rng *rand.Rand) fault {
	target := fmt.Sprint("unrelated=", rng.IntN(6))
	return fault{"scale " + target, func(d *drill) { d.operate("service", "scale", "--detach", target) }}
}
