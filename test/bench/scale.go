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
)

// scaleRow matches a row of test/bench/scale: its name, its memory or duration if it has one, and the managers' processor time.
var scaleRow = regexp.MustCompile(`(?m)^\| ([^|]+) \| (?:([\d.]+) (MiB|s)\b)?[^|]*\| ([\d.]+) \|$`)

// benchScale runs test/bench/scale of the working tree and of the base in turns, and compares how long they take and what their managers
// use.
func benchScale(ctx context.Context, base string, rounds int, args []string) error {
	if base == "" || rounds < minRounds {
		return fmt.Errorf("scale needs -base, and at least %d rounds", minRounds)
	}
	t, order := newTable(baseName, ourName), []string{baseName, ourName}
	commands := map[string][]string{baseName: {filepath.Join(base, "scale")}, ourName: {"go", "run", "./test/bench/scale"}}
	for range rounds {
		for _, build := range order {
			cmd := exec.CommandContext(ctx, commands[build][0], slices.Concat(commands[build][1:], args)...)
			cmd.Stderr = os.Stderr
			out, err := cmd.Output()
			if err != nil {
				return fmt.Errorf("%s: %w", build, err)
			}
			t.addScale(build, string(out))
		}
		slices.Reverse(order)
	}
	t.rows = slices.DeleteFunc(t.rows, func(row string) bool {
		was, is := t.values[row][baseName], t.values[row][ourName]
		return len(was) != len(is) || max(median(was), median(is)) < 2 // tenths of a second are too coarse for less
	})
	if len(t.rows) == 0 {
		return errors.New("the two builds have no figure in common")
	}
	return t.compareBuilds(os.Stdout)
}

func (t *table) addScale(build, output string) {
	for _, m := range scaleRow.FindAllStringSubmatch(output, -1) {
		figure, _ := strconv.ParseFloat(m[2], 64) // the pattern has checked both
		cpu, _ := strconv.ParseFloat(m[4], 64)
		if m[3] != "" {
			t.add(m[1]+", "+m[3], build, figure)
		}
		t.add(m[1]+", managers' CPU, s", build, cpu)
	}
}
