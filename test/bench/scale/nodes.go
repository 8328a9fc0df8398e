package main

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"
)

// lost determines how many nodes fail: one in lost.
const lost = 10

// join starts the agents and waits until all nodes have joined and are ready.
func (s *scenario) join(ctx context.Context) (string, error) {
	var err error
	s.agents, err = spawn[agentsState]("agents", s.progress, roleAgents, "-dir", filepath.Join(s.dir, "agents"), "-count", fmt.Sprint(s.nodes),
		"-managers", strings.Join(s.addrs, ","), "-token", s.token.Worker, "-start", s.start.String())
	if err != nil {
		return "", err
	}
	if err := s.agents.until(ctx, "all sessions are open", func(a agentsState) bool { return a.Sessions == int64(s.nodes) }); err != nil {
		return "", err
	}
	return "", s.everywhere(ctx, "all nodes are ready", func(m managerState) bool { return m.Nodes == s.nodes+managersCount })
}

// lose makes a tenth of the nodes fail and waits until their tasks run elsewhere.
func (s *scenario) lose(ctx context.Context) (string, error) {
	began := time.Now()
	n := s.nodes / lost
	if _, err := fmt.Fprintln(s.agents.in, "kill", n); err != nil {
		return "", err
	}
	if err := s.everywhere(ctx, "the lost nodes are down", func(m managerState) bool { return m.Down >= n }); err != nil {
		return "", err
	}
	noticed := time.Since(began)
	if err := s.settled(ctx); err != nil {
		return "", err
	}
	return fmt.Sprintf("%s (nodes down after %s)", seconds(time.Since(began)), seconds(noticed)), nil
}
