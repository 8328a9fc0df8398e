package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"

	"github.com/meshd/meshd/test/bench/stats"
	"github.com/meshd/meshd/test/bench/table"
)

// scaleRow matches a row of test/bench/scale: its name, its memory or duration if it has one, and the managers' processor time.
var scaleRow = regexp.MustCompile(`(?m)^\| ([^|]+) \| (?:([\d.]+) (MiB|s)\b)?[^|]*\| ([\d.]+) \|$`)

// benchScale runs test/bench/scale of the working tree and of the base in turns, and compares how long they take and what their managers
// use.
func benchScale(ctx context.Context, base string, rounds int, args []string) error {
	if base == "" || rounds < table.MinRounds {
		return fmt.Errorf("scale needs -base, and at least %d rounds", table.MinRounds)
	}
	t, order := table.New(baseName, ourName), []string{baseName, ourName}
	commands := map[string][]string{baseName: {filepath.Join(base, "scale")}, ourName: {"go", "run", "./test/bench/scale"}}
	for range rounds {
		for _, build := range order {
			cmd := exec.CommandContext(ctx, commands[build][0], slices.Concat(commands[build][1:], args)...)
			cmd.Stderr = os.Stderr
			out, err := cmd.Output()
			if err != nil {
				return fmt.Errorf("%s: %w", build, err)
			}
			addScale(t, build, string(out))
		}
		slices.Reverse(order)
	}
	t.Rows = slices.DeleteFunc(t.Rows, func(row string) bool {
		was, is := t.Values(row, baseName), t.Values(row, ourName)
		return len(was) != len(is) || max(stats.Median(was), stats.Median(is)) < 2 // tenths of a second are too coarse for less
	})
	if len(t.Rows) == 0 {
		return errors.New("the two builds have no figure in common")
	}
	return t.CompareBuilds(os.Stdout)
}

func addScale(t *table.Table, build, output string) {
	for _, m := range scaleRow.FindAllStringSubmatch(output, -1) {
		figure, _ := strconv.ParseFloat(m[2], 64) // the pattern has checked both
		cpu, _ := strconv.ParseFloat(m[4], 64)
		if m[3] != "" {
			t.Add(m[1]+", "+m[3], build, figure)
		}
		t.Add(m[1]+", managers' CPU, s", build, cpu)
	}
}
