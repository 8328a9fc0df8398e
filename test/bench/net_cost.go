package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/bench/cost"
)

const (
	// costRounds is the number of short rounds for each one of -rounds.
	costRounds = 25
	// worstLoss is the ratio to the base build at which the benchmark fails.
	worstLoss = 1.10
	// settling is the time in which new nodes agree on direct routing.
	settling = 5 * time.Second
	// ofBase ends the names of the paths through the base build.
	ofBase = ", " + baseName
)

// benchNet measures the kernel's work on each path by the method of package cost, and then real streams. ruled gets network policy.
func benchNet(ctx context.Context, l, ruled *lab.Lab, o netOptions) (err error) {
	b, err := newNetBench(ctx, l, o, netModes()[:1])
	if err != nil {
		return err
	}
	t, err := b.startTasks(ctx, nil)
	if err != nil {
		return err
	}
	references, err := b.references(ctx)
	if err != nil {
		return err
	}
	theirs, end, err := besideSwarm(ctx, o)
	defer func() { err = errors.Join(err, end()) }()
	if err != nil {
		return err
	}
	others, err := otherRoutes(ctx, ruled, o)
	if err != nil {
		return err
	}
	ours := b.routes(t)
	swarmPath := b.path(theirs.caller.netns, theirs.far.netns, theirs.far.addr, 0)
	routes := slices.Concat(references, ours, []route{{swarmOverlay, bareNodes, 0, swarmPath}}, others)
	time.Sleep(settling)
	times, err := measureCosts(ctx, routes, costRounds*o.rounds)
	if err != nil {
		return err
	}
	printCosts(os.Stdout, routes, times)
	return errors.Join(compareCosts(os.Stdout, ours, times), printPrograms(os.Stdout, ours), b.streams(ctx, t, theirs))
}

// otherRoutes returns the paths in the cluster with rules, and those of the base build if there is one.
func otherRoutes(ctx context.Context, ruled *lab.Lab, o netOptions) ([]route, error) {
	b, err := newNetBench(ctx, ruled, o, nil)
	if err != nil {
		return nil, err
	}
	routes, err := b.ruledRoutes(ctx)
	if err != nil || o.base == nil {
		return routes, err
	}
	base, err := newNetBench(ctx, o.base, o, nil)
	if err != nil {
		return nil, err
	}
	t, err := base.startTasks(ctx, nil)
	if err != nil {
		return nil, err
	}
	for _, r := range base.routes(t) {
		routes = append(routes, route{name: r.name + ofBase, against: r.against, Path: r.Path})
	}
	return routes, nil
}

// measureCosts returns the times by the names of the routes.
func measureCosts(ctx context.Context, routes []route, rounds int) (map[string]cost.Times, error) {
	var paths []cost.Path
	for _, r := range routes {
		paths = append(paths, r.Path)
	}
	all, err := cost.Measure(ctx, paths, rounds)
	times := map[string]cost.Times{}
	for i, r := range routes {
		times[r.name] = all[i]
	}
	return times, err
}

// timedKinds are the columns with ratios. Datagrams are shown as a rate.
var timedKinds = []cost.Kind{cost.TCP, cost.UDP, cost.Connection, cost.Bulk}

func printHeader(w io.Writer, first string, last ...string) {
	columns := []string{first}
	for _, kind := range timedKinds {
		columns = append(columns, kind.Name)
	}
	columns = append(columns, last...)
	fmt.Fprintf(w, "\n| %s |\n%s|\n", strings.Join(columns, " | "), strings.Repeat("|---", len(columns)))
}

// printCosts prints the microseconds of the references, and the ratios of the other routes to them.
func printCosts(w io.Writer, routes []route, times map[string]cost.Times) {
	printHeader(w, "CPU time", "datagrams/s", "compared with", "goal")
	for _, r := range routes {
		fmt.Fprintf(w, "| %s |", r.name)
		for _, kind := range timedKinds {
			if own := times[r.name][kind.Name]; r.against == "" {
				fmt.Fprintf(w, " %s µs |", short(median(own)))
			} else {
				fmt.Fprintf(w, " %s |", ratioOf(own, times[r.against][kind.Name]))
			}
		}
		goal := strings.TrimPrefix(fmt.Sprint(r.goal), "0")
		fmt.Fprintf(w, " %.0f,000 | %s | %s |\n", 1e3/median(times[r.name][cost.Datagrams.Name]), r.against, goal)
	}
}

// compareCosts prints the ratios to the base build, and returns an error for each that reaches worstLoss.
func compareCosts(w io.Writer, routes []route, times map[string]cost.Times) error {
	if times[routes[0].name+ofBase] == nil {
		return nil
	}
	var errs []error
	printHeader(w, "CPU time against the base", cost.Datagrams.Name)
	for _, r := range routes {
		fmt.Fprintf(w, "| %s |", r.name)
		for _, kind := range cost.Kinds {
			ratio := median(ratios(times[r.name][kind.Name], times[r.name+ofBase][kind.Name]))
			fmt.Fprintf(w, " %.2f |", ratio)
			if ratio >= worstLoss {
				errs = append(errs, fmt.Errorf("%s, %s: %.0f %% worse than the base", r.name, kind.Name, 100*(ratio-1)))
			}
		}
		fmt.Fprintln(w)
	}
	return errors.Join(errs...)
}

// printPrograms prints the runs of each eBPF program for one operation, and the nanoseconds of a run.
func printPrograms(w io.Writer, routes []route) error {
	printHeader(w, "eBPF programs, runs × ns")
	for _, r := range routes {
		fmt.Fprintf(w, "| %s |", r.name)
		for _, kind := range timedKinds {
			programs, err := cost.Programs(r.Path, kind)
			if err != nil {
				return err
			}
			var cells []string
			for _, name := range slices.Sorted(maps.Keys(programs)) {
				cells = append(cells, fmt.Sprintf("%s %.0f × %d", name, programs[name].Runs, programs[name].Each.Nanoseconds()))
			}
			fmt.Fprintf(w, " %s |", strings.Join(cells, ", "))
		}
		fmt.Fprintln(w)
	}
	return nil
}

// streams prints the throughput of one stream between two processes.
func (b *netBench) streams(ctx context.Context, t tasks, theirs swarmPair) (err error) {
	stop := b.serveOn("node2", b.address["node2"])
	defer func() { err = errors.Join(err, stop()) }()
	bare := []string{bareNodes}
	return b.compare(ctx, []way{
		{name: bareNodes, node: "node1", target: at(b.address["node2"], netPort)},
		{name: acrossNodes, node: "node1", pid: t.caller.pid, target: at(t.far.addr, netPort), against: bare},
		{name: byVXLAN, node: "node1", pid: t.caller.pid, target: at(t.tunnelled.addr, netPort), against: bare},
		{name: swarmOverlay, node: "node1", pid: theirs.caller.pid, target: at(theirs.far.addr, netPort), against: bare, lab: theirs.lab},
	})
}
