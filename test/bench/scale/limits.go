package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/label"
)

// refuse sets the limits to the cluster's current size, and measures how long it takes to reject one more task and one more node.
func (s *scenario) refuse(ctx context.Context) (string, error) {
	if err := s.limit(ctx, map[string]string{label.MaxTasks: fmt.Sprint(s.tasks()), label.MaxNodes: fmt.Sprint(s.nodes + managersCount)}); err != nil {
		return "", err
	}
	token, err := certs.ParseToken(s.token.Worker)
	if err != nil {
		return "", err
	}
	task, err := refusal("tasks", func() error {
		_, err := s.api.ServiceCreate(ctx, client.ServiceCreateOptions{Spec: serviceOf("beyond", 1)})
		return err
	})
	if err != nil {
		return "", err
	}
	node, err := refusal("nodes", func() error {
		_, err := admission.Join(ctx, s.addrs[0], token, admission.Candidate{Description: describe("beyond", 1), DataAddr: netip.IPv6Unspecified()})
		return err
	})
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%s and %s", exact(task), exact(node)), s.limit(ctx, map[string]string{label.MaxTasks: fmt.Sprint(s.tasks() + 1)}) // with room for a probe
}

// limit sets the labels of the swarm.
func (s *scenario) limit(ctx context.Context, labels map[string]string) error {
	return patiently(ctx, func() error {
		now, err := s.api.SwarmInspect(ctx, client.SwarmInspectOptions{})
		if err != nil {
			return err
		}
		now.Swarm.Spec.Labels = labels
		_, err = s.api.SwarmUpdate(ctx, client.SwarmUpdateOptions{Version: now.Swarm.Version, Spec: now.Swarm.Spec})
		return err
	})
}

// refusal returns the duration of a request that must fail with an error that names the exceeded limit.
func refusal(of string, request func() error) (time.Duration, error) {
	began := time.Now()
	err := request()
	if err == nil {
		return 0, errors.New("a request beyond the limit was accepted")
	}
	if !strings.Contains(err.Error(), of) {
		return 0, fmt.Errorf("the refusal does not name the %s: %w", of, err)
	}
	return time.Since(began), nil
}
