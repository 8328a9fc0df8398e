package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/test/bench/table"
)

// scenario is one run of all measurements.
type scenario struct {
	dir                                        string
	nodes, services, replicas, large, networks int
	configs, rules, trials                     int
	parallelism                                uint64
	start, rest, patience                      time.Duration
	pprof                                      bool
	out, progress                              io.Writer

	managers []*process[managerState]
	addrs    []string
	agents   *process[agentsState]
	api      *client.Client
	token    swarm.JoinTokens
	// ended is the CPU time of a manager's process that a new one has replaced.
	ended time.Duration
}

func (s *scenario) tasks() int { return s.services*s.replicas + s.large }

// run takes all measurements and prints the table.
func (s *scenario) run(ctx context.Context) (err error) {
	if s.dir == "" {
		if s.dir, err = os.MkdirTemp("", "meshd-scale-"); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(s.dir)) }()
	}
	defer s.end()
	table.Head(s.out, fmt.Sprintf("%d nodes, %d tasks", s.nodes, s.tasks()), "", "CPU of all managers, s")
	for _, step := range []struct {
		name string
		do   func(context.Context) (string, error)
	}{
		{"three managers up", s.found},
		{"all nodes joined", s.join},
		{fmt.Sprintf("%d MB of configs, all for one task: memory that they take of a manager", s.configs), s.storeConfigs},
		{"all tasks placed, running and acknowledged", s.create},
		{"memory of a manager", s.memory},
		{"CPU of a manager at rest", s.idle},
		{"the same with a volume on each node", s.withVolumes},
		{fmt.Sprintf("the same with %d services that sleep", s.elastic()), s.withSleep},
		{fmt.Sprintf("the same with %d services that scale", s.elastic()), s.withScaling},
		{"one task and one node too many: until they are refused", s.refuse},
		{"a changed endpoint: until 99 % of the nodes know it", s.reach},
		{fmt.Sprintf("a changed rule, one of %d: until 99 %% of the nodes know it", s.rules), s.changeRules},
		{"the leader killed: until another one takes writes", s.killLeaders},
		{fmt.Sprintf("a rolling update of %d tasks, %d at a time", s.large, s.parallelism), s.update},
		{fmt.Sprintf("loss of %d nodes: until all tasks run again", s.nodes/lost), s.lose},
		{"a manager restarted: until it has caught up", s.restart},
		{"memory of a manager in the end", s.memory},
	} {
		began, used := time.Now(), s.cpu()
		s.ended = 0
		stepCtx, cancel := context.WithTimeout(ctx, s.patience)
		figure, err := step.do(stepCtx)
		cancel()
		if err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
		if figure == "" {
			figure = seconds(time.Since(began))
		}
		table.Row(s.out, step.name, figure, fmt.Sprintf("%.1f", (s.cpu()+s.ended-used).Seconds()))
	}
	return nil
}

// cpu returns the CPU time of all running managers. It is more meaningful than elapsed time
// on a machine with other load.
func (s *scenario) cpu() (sum time.Duration) {
	for _, m := range s.managers {
		if u, err := m.used(); err == nil {
			sum += u.cpu
		}
	}
	return sum
}

// allocatedMB returns how much heap all running managers have allocated.
func (s *scenario) allocatedMB() (sum uint64) {
	for _, m := range s.managers {
		if state, err := m.look(); err == nil {
			sum += state.AllocatedMB
		}
	}
	return sum
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.1f s", d.Seconds()) }

// end kills the processes that still run.
func (s *scenario) end() {
	if s.agents != nil {
		s.agents.kill()
	}
	for _, m := range s.managers {
		if m != nil { // nil if it did not start again
			m.kill()
		}
	}
}
