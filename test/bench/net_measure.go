package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab/slowness"
)

// compare measures the paths between real processes, and prints the results.
func (b *netBench) compare(ctx context.Context, ways []way) error {
	results := map[string][]float64{}
	if err := b.measure(ctx, ways, results); err != nil {
		return err
	}
	b.print(ways, results)
	return nil
}

// measure measures the paths alternately, so that other load on the machine affects all of them alike.
func (b *netBench) measure(ctx context.Context, ways []way, results map[string][]float64) error {
	ways = slices.Clone(ways)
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
				fmt.Fprintf(os.Stderr, "round %d: %s: %.2f %s\n", round, w.name, value, m.unit)
				if round > 0 { // the first round fills the caches
					results[m.unit+w.name] = append(results[m.unit+w.name], value)
				}
			}
		}
		slices.Reverse(ways) // a measurement may affect the next
	}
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
	cmd := exec.Command(args[0], args[1:]...)
	var out, complaint bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &complaint
	if err := cmp.Or(w.lab, b.lab).Exec(w.node, cmd); err != nil {
		return 0, fmt.Errorf("%w: %s", err, bytes.TrimSpace(complaint.Bytes()))
	}
	value, err := strconv.ParseFloat(strings.TrimSpace(out.String()), 64)
	return value * m.per, err
}

func (b *netBench) print(ways []way, results map[string][]float64) {
	for _, m := range b.modes {
		fmt.Printf("\n| %s | median (range) | ratio (median of rounds) | to | goal |\n|---|---|---|---|---|\n", m.unit)
		for _, w := range ways {
			v := results[m.unit+w.name]
			if len(w.against) == 0 {
				fmt.Printf("| %s | %s |  |  |  |\n", w.name, cell(v))
			}
			for i, to := range w.against {
				goal := ""
				if i == 0 && w.goal != 0 {
					goal = fmt.Sprint(w.goal)
				}
				fmt.Printf("| %s | %s | %s | %s | %s |\n", w.name, cell(v), ratioOf(v, results[m.unit+to]), to, goal)
			}
		}
	}
}

func ratios(v, to []float64) []float64 {
	out := make([]float64, len(v))
	for i := range v {
		out[i] = v[i] / to[i]
	}
	return out
}

// short formats a number with three significant digits.
func short(v float64) string {
	if v >= 100 {
		return strconv.FormatFloat(v, 'f', 0, 64)
	}
	return strconv.FormatFloat(v, 'g', 3, 64)
}
