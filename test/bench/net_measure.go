package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab/slowness"
	"github.com/meshd/meshd/test/bench/table"
)

// compare measures the paths between real processes and prints the results. They take turns, so that other load affects all alike.
func (b *netBench) compare(ctx context.Context, given []way) error {
	var results table.Table
	ways := slices.Clone(given)
	for round := range b.rounds + 1 {
		for _, w := range ways {
			for _, m := range b.modes {
				value, err := b.once(w, m)
				if err != nil {
					return fmt.Errorf("%s, %s: %w", w.name, m.unit, err)
				}
				if err := ctx.Err(); err != nil {
					return err
				}
				if round > 0 { // the first round fills the caches
					results.Add(w.name, m.unit, value)
				}
			}
		}
		slices.Reverse(ways) // a measurement may affect the next
	}
	b.print(given, &results)
	return nil
}

// once makes one measurement and returns the result in the unit of the mode.
func (b *netBench) once(w way, m mode) (float64, error) {
	if m.name != "lookup" { // its target is a name, not a server
		if err := b.awaitServer(w); err != nil {
			return 0, err
		}
	}
	return b.runClient(w, m, b.duration)
}

// awaitServer waits until the server of a way has accepted a connection, since a process that runs may not listen yet. It does so only
// once for each way, so that a later refusal fails the benchmark.
func (b *netBench) awaitServer(w way) (err error) {
	key := fmt.Sprintf("%p %s %d %s", cmp.Or(w.lab, b.lab), w.node, w.pid, w.target)
	if _, known := b.reached.Load(key); known {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), slowness.Stretch(limit))
	defer cancel()
	_ = untilEvery(ctx, relaxed, func() (bool, error) { // err says more than a timeout
		_, err = b.runClient(w, mode{name: "echo", streams: 1}, 0)
		return err == nil, nil
	})
	if err == nil {
		b.reached.Store(key, true)
	}
	return err
}

// runClient runs bench-client for a duration, and returns the result in the unit of the mode.
func (b *netBench) runClient(w way, m mode, duration time.Duration) (float64, error) {
	args := []string{b.sample}
	if w.pid != 0 {
		args = []string{"nsenter", "-t", strconv.Itoa(w.pid), "-n", "-m", "/bin/sample"}
	}
	args = append(args, "bench-client", "-mode", m.name, "-streams", strconv.Itoa(m.streams), "-for", duration.String())
	if w.message != "" {
		args = append(args, "-message", w.message)
	}
	args = slices.Concat(b.launcher, args, []string{w.target})
	out, err := outputOn(cmp.Or(w.lab, b.lab), w.node, exec.Command(args[0], args[1:]...))
	if err != nil {
		return 0, err
	}
	value, err := strconv.ParseFloat(out, 64)
	return value * m.per, err
}

func (b *netBench) print(ways []way, results *table.Table) {
	for _, m := range b.modes {
		table.Head(os.Stdout, m.unit, "median (range)", "ratio (median of rounds)", "to", "goal")
		for _, w := range ways {
			v, goal := results.Values(w.name, m.unit), table.Goal(w.goal)
			if len(w.against) == 0 {
				table.Row(os.Stdout, w.name, table.Spread(v), "", "", "")
			}
			for _, to := range w.against {
				table.Row(os.Stdout, w.name, table.Spread(v), table.Ratio(v, results.Values(to, m.unit)), to, goal)
				goal = "" // it applies only to the first comparison
			}
		}
	}
}
