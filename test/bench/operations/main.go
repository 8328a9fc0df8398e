// Command operations times everyday operations with Docker Swarm, the last release and this build in one run.
//
// It measures clusters of the usual size and of ten times that. It prints the worst ratios first, and fails if an operation grows faster
// than its input.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"

	"github.com/meshd/meshd/test/bench/rig"
)

type options struct {
	programs, base, compose, image string
	rounds                         int
	seed                           uint64
	only                           *regexp.Regexp
}

func main() { rig.Main(run) }

func run(ctx context.Context) (err error) {
	var o options
	flag.StringVar(&o.programs, "programs", "bin", "directory with meshd and meshctl")
	flag.StringVar(&o.base, "base", "", "directory with the programs of a build to compare with")
	flag.StringVar(&o.compose, "compose", "build/projects/docker-compose", "path of Docker Compose")
	flag.StringVar(&o.image, "image", "build/sample.tar", "image of the containers")
	flag.IntVar(&o.rounds, "rounds", 3, "measurements of each figure")
	flag.Uint64Var(&o.seed, "seed", 1, "seed of the stack files")
	only := flag.String("only", "", "regular expression that selects groups of operations by name")
	flag.Parse()
	o.only, err = regexp.Compile(*only)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "meshd-operations")
	if err != nil {
		return err
	}
	systems := []*system{{name: peer, programs: o.programs}, {name: ours, programs: o.programs}}
	if o.base != "" {
		systems = append(systems, &system{name: base, programs: o.base})
	}
	labs := rig.Rig{Image: o.image}
	defer func() { err = errors.Join(err, labs.Close(ctx), os.RemoveAll(dir)) }()
	for _, s := range systems {
		if err := s.up(ctx, &labs); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	var r report
	err = measure(ctx, o, dir, systems, &r)
	return errors.Join(err, r.print(os.Stdout))
}

// measure runs all groups. The systems take turns in each, because the speed of a machine drifts.
func measure(ctx context.Context, o options, dir string, systems []*system, r *report) error {
	for _, size := range []int{usual, large} {
		for _, g := range groups() {
			if g.sizes != nil && !slices.Contains(g.sizes, size) || !g.prepares && !o.only.MatchString(g.name) {
				continue
			}
			for round := range o.rounds {
				if round > 0 && g.prepares {
					break
				}
				for _, s := range systems {
					t := &trial{system: s, ctx: ctx, options: o, report: r, size: size, round: round, dir: dir}
					g.run(t)
					t.rest() // its background work would slow down the next cluster's measurement
					if t.err != nil {
						return fmt.Errorf("%s, %s: %w", s.name, g.name, t.err)
					}
				}
				slices.Reverse(systems)
			}
		}
	}
	return nil
}
