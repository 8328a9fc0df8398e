package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/test/bench/stats"
)

const (
	// probePrefix is the beginning of the names of services whose task is a probe.
	probePrefix = "probe-"
	// singlePrefix follows it if the task's start must be the only change that spreads.
	singlePrefix = "single-"
	// spreadPerNode is an upper bound, per node, on the time that the preceding changes take to propagate.
	spreadPerNode = 600 * time.Microsecond
)

// probe measures how long it takes until nodes learn that a task serves. Its service publishes a port, so all nodes are notified.
type probe struct {
	nodes int

	mu            sync.Mutex
	service, task string
	since         time.Time
	heard         map[string]time.Duration // by node
}

// probeState describes the newest probe.
type probeState struct {
	Service string
	// Heard is the number of nodes that know that the task serves. Most is how long 99 % of them took at most, and Last how
	// long the last one did.
	Heard      int
	Most, Last time.Duration
}

func (p *probe) state() probeState {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := probeState{Service: p.service, Heard: len(p.heard)}
	if len(p.heard) > 0 {
		took := slices.Sorted(maps.Values(p.heard))
		out.Most, out.Last = stats.Percentile(took, 99), took[len(took)-1]
	}
	return out
}

// assign starts a new measurement if the task is a probe.
func (p *probe) assign(a assignment) {
	if !strings.HasPrefix(a.ServiceName, probePrefix) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.task != a.Task.ID && a.Task.DesiredState == swarm.TaskStateRunning {
		p.service, p.task, p.since, p.heard = a.ServiceName, a.Task.ID, time.Time{}, nil
	}
}

// delay returns how much longer a task takes to start. All nodes are also notified of a probe's service, of its starting task and of
// the end of the last probe. A single change is measured after these have propagated.
func (p *probe) delay(a assignment) time.Duration {
	if !strings.HasPrefix(a.ServiceName, probePrefix+singlePrefix) {
		return 0
	}
	return time.Duration(p.nodes) * spreadPerNode
}

// report records when the probe's node reports that it runs.
func (p *probe) report(task string, state swarm.TaskState) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if task == p.task && state == swarm.TaskStateRunning {
		p.since, p.heard = time.Now(), map[string]time.Duration{}
	}
}

// hear looks for the probe in endpoints that a node was sent.
func (p *probe) hear(node string, endpoints json.RawMessage) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.since.IsZero() || !bytes.Contains(endpoints, []byte(p.task)) {
		return
	}
	var list []struct {
		TaskID string
		State  protocol.EndpointState
	}
	if json.Unmarshal(endpoints, &list) != nil {
		return
	}
	for _, e := range list {
		if _, again := p.heard[node]; e.TaskID == p.task && e.State == protocol.EndpointServing && !again {
			p.heard[node] = time.Since(p.since)
		}
	}
}

// reach measures how long a change takes to reach the nodes. Each measurement starts at the report of the task's node.
func (s *scenario) reach(ctx context.Context) (string, error) {
	var most, last []time.Duration
	for i := range s.trials {
		got, err := s.probe(ctx, s.api, fmt.Sprint(singlePrefix, i), s.nodes)
		if err != nil {
			return "", err
		}
		most, last = append(most, got.Most), append(last, got.Last)
	}
	return fmt.Sprintf("%s; all nodes within %s", spread(most), exact(slices.Max(last))), nil
}

// probe runs a service with one task until the given number of nodes know that it serves.
func (s *scenario) probe(ctx context.Context, api *client.Client, name string, nodes int) (probeState, error) {
	spec := serviceOf(probePrefix+name, 1)
	spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80}}}
	err := patiently(ctx, func() error {
		_, err := api.ServiceCreate(ctx, client.ServiceCreateOptions{Spec: spec})
		return err
	})
	if err != nil {
		return probeState{}, err
	}
	err = s.agents.until(ctx, "the nodes know the probe", func(a agentsState) bool { return a.Probe.Service == spec.Name && a.Probe.Heard >= nodes })
	got, _ := s.agents.look()
	removed := patiently(ctx, func() error {
		_, err := api.ServiceRemove(ctx, spec.Name, client.ServiceRemoveOptions{})
		return err
	})
	return got.Probe, errors.Join(err, removed)
}

func exact(d time.Duration) string { return fmt.Sprintf("%.2f s", d.Seconds()) }

// spread returns the median and the range of some trials.
func spread(trials []time.Duration) string {
	median, least, most := stats.Median(trials), slices.Min(trials), slices.Max(trials)
	return fmt.Sprintf("%s (%s to %s in %d trials)", exact(median), exact(least), exact(most), len(trials))
}
