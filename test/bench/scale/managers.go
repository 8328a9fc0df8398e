package main

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
)

const managersCount = 3

func (s *scenario) managerDir(i int) string {
	return filepath.Join(s.dir, fmt.Sprint("manager", i+1))
}

// startManager starts the process of a manager and waits until it is ready.
func (s *scenario) startManager(ctx context.Context, i int, more ...string) (*process[managerState], error) {
	args := append([]string{roleManager, "-dir", s.managerDir(i), "-addr", s.addrs[i], fmt.Sprintf("-pprof=%t", s.pprof)}, more...)
	m, err := spawn[managerState](fmt.Sprint("manager ", i+1), s.progress, args...)
	if err != nil {
		return nil, err
	}
	if err := m.until(ctx, "it is ready", func(st managerState) bool { return st.Ready }); err != nil {
		m.kill()
		return nil, err
	}
	return m, nil
}

// found creates the cluster with its managers.
func (s *scenario) found(ctx context.Context) (string, error) {
	for i := range managersCount {
		addr, err := freeAddr()
		if err != nil {
			return "", err
		}
		s.addrs = append(s.addrs, addr)
		var more []string
		if i > 0 {
			more = []string{"-join", s.addrs[0], "-token", s.token.Manager}
		}
		m, err := s.startManager(ctx, i, more...)
		if err != nil {
			return "", err
		}
		s.managers = append(s.managers, m)
		if i > 0 {
			continue
		}
		if s.api, err = clientOf(s.managerDir(0)); err != nil {
			return "", err
		}
		err = patiently(ctx, func() error {
			r, err := s.api.SwarmInspect(ctx, client.SwarmInspectOptions{})
			s.token = r.Swarm.JoinTokens
			return err
		})
		if err != nil {
			return "", err
		}
	}
	return "", nil
}

// freeAddr returns an address with a free port.
func freeAddr() (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	return l.Addr().String(), l.Close()
}

// everywhere waits until the states of all managers satisfy ok.
func (s *scenario) everywhere(ctx context.Context, what string, ok func(managerState) bool) error {
	for _, m := range s.managers {
		if err := m.until(ctx, what, ok); err != nil {
			return err
		}
	}
	return nil
}

// settled waits until exactly the tasks that should run do.
func (s *scenario) settled(ctx context.Context) error {
	return s.everywhere(ctx, "all tasks run", func(m managerState) bool {
		return m.Tasks == s.tasks() && m.Run == m.Tasks && m.Stray == 0
	})
}

// restart stops a follower and starts it again with its state on disk.
func (s *scenario) restart(ctx context.Context) (string, error) {
	i, err := s.find(false)
	if err != nil {
		return "", err
	}
	before, err := s.managers[i].used()
	if err != nil {
		return "", err
	}
	if err := s.managers[i].stop(); err != nil {
		return "", err
	}
	s.ended = before.cpu
	began := time.Now()
	if s.managers[i], err = s.startManager(ctx, i); err != nil {
		return "", err
	}
	took := time.Since(began)
	return seconds(took), s.settled(ctx)
}

// find returns the index of the leader, or of a follower.
func (s *scenario) find(leader bool) (int, error) {
	i := slices.IndexFunc(s.managers, func(m *process[managerState]) bool { st, _ := m.look(); return st.Leads == leader })
	if i < 0 {
		return 0, fmt.Errorf("no manager has Leads=%t", leader)
	}
	return i, nil
}

// killLeaders measures several times how long it takes to replace a leader.
func (s *scenario) killLeaders(ctx context.Context) (string, error) {
	var writes, tasks []time.Duration
	for trial := range s.trials {
		written, ran, err := s.killLeader(ctx, fmt.Sprint("after", trial))
		if err != nil {
			return "", err
		}
		fmt.Fprintf(s.progress, "new leader: a write after %s, a task after %s\n", exact(written), exact(ran))
		writes, tasks = append(writes, written), append(tasks, ran)
	}
	return fmt.Sprintf("%s; a new task runs after %s", spread(writes), spread(tasks)), nil
}

// killLeader kills the leader's process, and measures how long another manager takes until it acknowledges a write, and until
// a new task runs. It returns when the cluster is complete again.
func (s *scenario) killLeader(ctx context.Context, name string) (written, ran time.Duration, err error) {
	i, err := s.find(true)
	if err != nil {
		return 0, 0, err
	}
	before, err := s.managers[i].used()
	if err != nil {
		return 0, 0, err
	}
	api, err := clientOf(s.managerDir((i + 1) % len(s.managers)))
	if err != nil {
		return 0, 0, err
	}
	defer api.Close()
	began := time.Now()
	s.managers[i].kill()
	s.ended += before.cpu
	err = patiently(ctx, func() error {
		_, err := api.ConfigCreate(ctx, client.ConfigCreateOptions{Spec: swarm.ConfigSpec{Annotations: swarm.Annotations{Name: name}, Data: []byte("x")}})
		return err
	})
	if err != nil {
		return 0, 0, err
	}
	written = time.Since(began)
	if _, err := s.probe(ctx, api, name, 1); err != nil {
		return 0, 0, err
	}
	ran = time.Since(began)
	if s.managers[i], err = s.startManager(ctx, i); err != nil {
		return 0, 0, err
	}
	if s.api, err = clientOf(s.managerDir(0)); err != nil { // the old one may still use a connection to the killed process
		return 0, 0, err
	}
	if err := s.agents.until(ctx, "all sessions are open", func(a agentsState) bool { return a.Sessions == int64(s.nodes) }); err != nil {
		return 0, 0, err
	}
	return written, ran, s.settled(ctx)
}

// clientOf returns a client of the API of a manager with its state in dir.
func clientOf(dir string) (*client.Client, error) {
	return client.New(client.WithHost("unix://" + socketOf(dir)))
}
