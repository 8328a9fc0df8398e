package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
)

// entryRate is the speed of the entry node's link while it is the limit, in the notation of tc(8).
const entryRate = "1gbit"

// downloads prints tables that compare downloads with direct server return to those without. In the second
// one the entry node's link is the limit, as it is when several nodes answer through one.
func (b *netBench) downloads(ctx context.Context, ways []way) (err error) {
	ways = slices.DeleteFunc(slices.Clone(ways), func(w way) bool { return w.name != bareOutside && w.name != farPort && w.name != farReturn })
	for i := range ways {
		ways[i].goal = 0
		ways[i].against = slices.DeleteFunc(slices.Clone(ways[i].against), func(name string) bool { return name == hostMode })
	}
	table := func(unit string) error {
		fetching, results := *b, map[string][]float64{}
		fetching.modes = []mode{{"download", unit, 8e-9, 1}}
		if err := fetching.measure(ctx, ways, results); err != nil {
			return err
		}
		fetching.print(ways, results)
		return nil
	}
	if err := table("download, Gbit/s"); err != nil {
		return err
	}
	if err := b.entryQueue("add", "tbf", "rate", entryRate, "burst", "1mb", "latency", "10ms"); err != nil {
		return err
	}
	return errors.Join(table("download with "+entryRate+" at the entry node, Gbit/s"), b.entryQueue("del"))
}

// entryQueue adds or deletes the queueing discipline of the entry node's link.
func (b *netBench) entryQueue(verb string, args ...string) error {
	var out bytes.Buffer
	cmd := exec.Command("tc", append([]string{"qdisc", verb, "dev", "eth0", "root"}, args...)...)
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := b.lab.Exec("node1", cmd); err != nil {
		return fmt.Errorf("%s: %w: %s", cmd, err, bytes.TrimSpace(out.Bytes()))
	}
	return nil
}
