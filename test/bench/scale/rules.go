package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/test/bench/stats"
)

const (
	// guardedName is the service whose rule changes. It publishes a port, so all nodes get its policy.
	guardedName = "guarded"
	// peerPrefix and the number of a trial are the peer of that rule.
	peerPrefix = "trial-"
	// rulesPerService is the number of rules of the other services.
	rulesPerService = 100
)

// ruleProbe records when nodes get the changed rule.
type ruleProbe struct {
	mu    sync.Mutex
	trial string
	heard map[string]time.Time // by node
}

// ruleState has the number of nodes that know the rule of a trial, and when 99 % and the last of them got it.
type ruleState struct {
	Trial      string
	Heard      int
	Most, Last time.Time
}

// hear looks for the rule in the effective policies that a node was sent.
func (p *ruleProbe) hear(node string, services json.RawMessage) {
	_, rest, found := bytes.Cut(services, []byte(`"Name":"`+peerPrefix))
	if !found {
		return
	}
	trial, _, _ := bytes.Cut(rest, []byte(`"`))
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.trial < string(trial) { // a snapshot that is still on its way may repeat an earlier one
		p.trial, p.heard = string(trial), map[string]time.Time{}
	}
	if p.trial == string(trial) && p.heard[node].IsZero() {
		p.heard[node] = time.Now()
	}
}

func (p *ruleProbe) state() ruleState {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := ruleState{Trial: p.trial, Heard: len(p.heard)}
	if at := slices.SortedFunc(maps.Values(p.heard), time.Time.Compare); len(at) > 0 {
		out.Most, out.Last = stats.Percentile(at, 99), at[len(at)-1]
	}
	return out
}

// changeRules measures how long a changed rule takes from the client's request to the nodes.
func (s *scenario) changeRules(ctx context.Context) (string, error) {
	names, err := s.createRules(ctx)
	if err != nil {
		return "", err
	}
	var most, last []time.Duration
	for i := range s.trials + 1 {
		tick.Sleep(ctx, time.Duration(s.nodes)*spreadPerNode)
		began, got, err := s.changeRule(ctx, fmt.Sprintf("%06d", i))
		if err != nil {
			return "", err
		}
		if i > 0 { // the first change adds the rules
			most, last = append(most, got.Most.Sub(began)), append(last, got.Last.Sub(began))
		}
	}
	for _, name := range names {
		err := patiently(ctx, func() error {
			_, err := s.api.ServiceRemove(ctx, name, client.ServiceRemoveOptions{})
			return err
		})
		if err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("%s; all nodes within %s", spread(most), exact(slices.Max(last))), s.settled(ctx)
}

// createRules creates the guarded service, and services without tasks for the other rules. It returns their names.
func (s *scenario) createRules(ctx context.Context) (names []string, err error) {
	guarded := serviceOf(guardedName, 1)
	guarded.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80}}}
	specs := []swarm.ServiceSpec{guarded}
	for i := range s.rules / rulesPerService {
		spec := serviceOf(fmt.Sprint("ruled", i), 0)
		spec.Labels = map[string]string{label.AllowFrom: rulesFor(guardedName, rulesPerService)}
		specs = append(specs, spec)
	}
	for _, spec := range specs {
		if err := s.createService(ctx, spec); err != nil {
			return nil, err
		}
		names = append(names, spec.Name)
	}
	return names, s.everywhere(ctx, "the guarded task runs", func(m managerState) bool { return m.Run > s.tasks() })
}

func rulesFor(peer string, count int) string {
	rules := make([]string, count)
	for i := range rules {
		rules[i] = fmt.Sprint(peer, ":", 1000+2*i)
	}
	return strings.Join(rules, ",")
}

// changeRule changes one of ten rules of the guarded service, and waits until all nodes know it.
func (s *scenario) changeRule(ctx context.Context, trial string) (began time.Time, got ruleState, err error) {
	err = patiently(ctx, func() error {
		r, err := s.api.ServiceInspect(ctx, guardedName, client.ServiceInspectOptions{})
		if err != nil {
			return err
		}
		r.Service.Spec.Labels = map[string]string{label.AllowFrom: peerPrefix + trial + ",outside," + rulesFor(guardedName, 8)}
		began = time.Now()
		_, err = s.api.ServiceUpdate(ctx, r.Service.ID, client.ServiceUpdateOptions{Version: r.Service.Version, Spec: r.Service.Spec})
		return err
	})
	if err == nil {
		err = s.agents.until(ctx, "the nodes know the rule", func(a agentsState) bool {
			got = a.Rule
			return got.Trial == trial && got.Heard >= s.nodes
		})
	}
	return began, got, err
}
