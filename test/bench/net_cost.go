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

	"github.com/meshd/meshd/test/bench/cost"
	"github.com/meshd/meshd/test/bench/stats"
	"github.com/meshd/meshd/test/bench/table"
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

// benchNet measures the kernel's work on each path by the method of package cost, and then real streams. A second lab has network policy.
func benchNet(ctx context.Context, b *netBench) error {
	ruled, err := b.meshdLab(ctx, "benchruled", b.meshd)
	if err != nil {
		return err
	}
	b.modes = netModes()[:1]
	t, err := b.startTasks(ctx, nil)
	if err != nil {
		return err
	}
	references, err := b.references(ctx)
	if err != nil {
		return err
	}
	theirs, err := besideSwarm(ctx, b.options)
	if err != nil {
		return err
	}
	others, err := otherRoutes(ctx, ruled, b.base)
	if err != nil {
		return err
	}
	ours := b.routes(t)
	swarmPath := b.path(theirs.caller.netns, theirs.far.netns, theirs.far.addr, 0)
	routes := slices.Concat(references, ours, []route{{swarmOverlay, bareNodes, 0, swarmPath}}, others)
	time.Sleep(settling)
	times, err := measureCosts(ctx, routes, costRounds*b.rounds)
	if err != nil {
		return err
	}
	printCosts(os.Stdout, routes, times)
	return errors.Join(compareCosts(os.Stdout, ours, times), printPrograms(os.Stdout, ours), b.streams(ctx, t, theirs))
}

// otherRoutes returns the paths in the cluster with rules, and those of the base build if there is one.
func otherRoutes(ctx context.Context, ruled, base *netBench) ([]route, error) {
	routes, err := ruled.ruledRoutes(ctx)
	if err != nil || base == nil {
		return routes, err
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
	table.Head(w, append(columns, last...)...)
}

// printCosts prints the microseconds of the references, and the ratios of the other routes to them.
func printCosts(w io.Writer, routes []route, times map[string]cost.Times) {
	printHeader(w, "CPU time", "datagrams/s", "compared with", "goal")
	for _, r := range routes {
		cells := []string{r.name}
		for _, kind := range timedKinds {
			if own := times[r.name][kind.Name]; r.against == "" {
				cells = append(cells, table.Median(own)+" µs")
			} else {
				cells = append(cells, table.Ratio(own, times[r.against][kind.Name]))
			}
		}
		rate := fmt.Sprintf("%.0f,000", 1e3/stats.Median(times[r.name][cost.Datagrams.Name]))
		table.Row(w, append(cells, rate, r.against, table.Goal(r.goal))...)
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
		cells := []string{r.name}
		for _, kind := range cost.Kinds {
			ratio := stats.Ratio(times[r.name][kind.Name], times[r.name+ofBase][kind.Name])
			cells = append(cells, fmt.Sprintf("%.2f", ratio))
			if ratio >= worstLoss {
				errs = append(errs, fmt.Errorf("%s, %s: %.0f %% worse than the base", r.name, kind.Name, 100*(ratio-1)))
			}
		}
		table.Row(w, cells...)
	}
	return errors.Join(errs...)
}

// printPrograms prints the runs of each eBPF program for one operation, and the nanoseconds of a run.
func printPrograms(w io.Writer, routes []route) error {
	printHeader(w, "eBPF programs, runs × ns")
	for _, r := range routes {
		cells := []string{r.name}
		for _, kind := range timedKinds {
			programs, err := cost.Programs(r.Path, kind)
			if err != nil {
				return err
			}
			var each []string
			for _, name := range slices.Sorted(maps.Keys(programs)) {
				each = append(each, fmt.Sprintf("%s %.0f × %d", name, programs[name].Runs, programs[name].Each.Nanoseconds()))
			}
			cells = append(cells, strings.Join(each, ", "))
		}
		table.Row(w, cells...)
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
