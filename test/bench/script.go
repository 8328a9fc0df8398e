package main

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// script runs commands in a lab. After the first error its steps do nothing.
type script struct {
	*netBench
	err error
}

func (b *script) step(do func() error) {
	if b.err == nil {
		b.err = do()
	}
}

// on runs a command on a node and returns its output.
func (b *script) on(ctx context.Context, node string, args ...string) (out string) {
	if b.err == nil {
		out, b.err = outputOn(b.lab, node, exec.CommandContext(ctx, args[0], args[1:]...))
	}
	return out
}

func (b *script) meshctl(ctx context.Context, args ...string) {
	b.on(ctx, "node1", append([]string{b.beside("meshctl")}, args...)...)
}

// beside returns the path of a program in meshd's directory.
func (b *script) beside(name string) string { return filepath.Join(filepath.Dir(b.meshd), name) }

// await repeats steps until they succeed.
func (b *script) await(ctx context.Context, steps func()) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if b.err == nil {
		_ = untilEvery(ctx, time.Second/4, func() (bool, error) { b.err = nil; steps(); return b.err == nil, nil }) // b.err says more
	}
}

// measureFigures calls the functions that the flag -figures names. all has the names for an empty flag, separated by commas.
func (b *script) measureFigures(ctx context.Context, all string, measures map[string]func(context.Context)) error {
	for name := range strings.SplitSeq(cmp.Or(b.figures, all), ",") {
		if measures[name] == nil {
			return fmt.Errorf("unknown figures %q: use some of %s", name, all)
		}
		measures[name](ctx)
		if b.err != nil {
			return fmt.Errorf("%s: %w", name, b.err)
		}
	}
	return nil
}
