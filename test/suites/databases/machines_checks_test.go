package databases

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab/slowness"
	"github.com/meshd/meshd/meshd/report"
)

// askTimeout limits one look at the cluster, which would otherwise wait for a leader.
var askTimeout = slowness.Stretch(5 * time.Second)

func (m *machines) recoversAlone() {
	m.t.Helper()
	m.require("the cluster recovers without help", m.recovered(false))
}

func (m *machines) recoversWithAdvice() {
	m.t.Helper()
	m.require("the cluster recovers by its own advice", m.recovered(true))
}

// recovered returns a check that the cluster works, and lists no problem but notes.
func (m *machines) recovered(advised bool) func(context.Context) error {
	works := m.works()
	return func(ctx context.Context) error {
		list, err := m.problems(ctx)
		if advised && !m.t.Failed() {
			m.followAdvice(list, err == nil)
		}
		if err != nil {
			return err
		}
		for _, p := range list {
			if p.Severity != "note" && !recallsChanges(p) {
				err = errors.Join(err, fmt.Errorf("problem %s: %s", p.Reason, p.Summary))
			}
		}
		return errors.Join(err, works(ctx))
	}
}

// drillsDoing matches the ways in which the drill itself ends tasks: by taking their container or image away.
var drillsDoing = regexp.MustCompile(`No such container|does not have the image`)

// recallsChanges reports whether a problem only says that changes have ended tasks several times. It stays for up to an hour.
func recallsChanges(p report.OpenProblem) bool {
	return (p.Reason == "crash_loop" || p.Reason == "start_failed") && drillsDoing.MatchString(p.Cause)
}

// works returns a check that all nodes and tasks are in order, and that each machine's client has written since they are.
func (m *machines) works() func(context.Context) error {
	before := map[string]int{}
	return func(ctx context.Context) (err error) {
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		if err := errors.Join(m.nodesReady(ctx), m.tasksRun(ctx)); err != nil {
			clear(before)
			return err
		}
		for _, name := range nodes {
			written := len(m.ledger(name))
			if _, ok := before[name]; !ok {
				before[name] = written
			}
			if written == before[name] {
				err = errors.Join(err, fmt.Errorf("the client on %s does not write", name))
			}
		}
		return err
	}
}

// nodesReady checks that each manager lists exactly the machines, with their identities, roles and present addresses.
func (m *machines) nodesReady(ctx context.Context) error {
	var want []string
	for _, name := range nodes {
		line := fmt.Sprintf("%s %s ready %s", name, m.ids[name], m.nodes[name].Address)
		if slices.Contains(m.managers, name) {
			line += " reachable " + m.nodes[name].Address + ":2377"
		}
		want = append(want, line)
	}
	for _, manager := range m.managers {
		list, err := m.nodes[manager].meshd.NodeList(ctx, client.NodeListOptions{})
		if err != nil {
			return err
		}
		var have []string
		for _, n := range list.Items {
			line := fmt.Sprintf("%s %s %s %s", n.Description.Hostname, n.ID, n.Status.State, n.Status.Addr)
			if s := n.ManagerStatus; s != nil {
				line += fmt.Sprintf(" %s %s", s.Reachability, s.Addr)
			}
			have = append(have, line)
		}
		if slices.Sort(have); !slices.Equal(have, want) {
			return fmt.Errorf("%s lists the nodes %q, want %q", manager, missing(have, want), missing(want, have))
		}
	}
	return nil
}

// tasksRun checks that the tasks are one server and the clients, and that the kernel has exactly their containers.
func (m *machines) tasksRun(ctx context.Context) error {
	list, err := m.nodes[nodes[0]].meshd.TaskList(ctx, client.TaskListOptions{Filters: client.Filters{}.Add("desired-state", "running")})
	if err != nil {
		return err
	}
	running := m.instances("postgres", "client")
	for _, t := range list.Items {
		if t.Status.State != swarm.TaskStateRunning || t.Status.ContainerStatus == nil {
			return fmt.Errorf("task %s of %s is %s: %s", t.ID, t.Spec.ContainerSpec.Image, t.Status.State, t.Status.Err)
		}
		id := t.Status.ContainerStatus.ContainerID
		if !slices.ContainsFunc(running, func(i instance) bool { return strings.HasPrefix(id, i.container) }) {
			return fmt.Errorf("task %s of %s is said to run, but has no process", t.ID, t.Spec.ContainerSpec.Image)
		}
	}
	if want := len(nodes) + 1; len(list.Items) != want || len(running) != want {
		return fmt.Errorf("there are %d tasks, and the kernel has %+v; want %d of each", len(list.Items), running, want)
	}
	for _, i := range running {
		if _, err := m.nodes[i.machine].engine.ContainerInspect(ctx, i.container, client.ContainerInspectOptions{}); err != nil {
			return fmt.Errorf("%+v: %w", i, err)
		}
	}
	for _, t := range list.Items {
		if err := m.reach(ctx, t); err != nil {
			return fmt.Errorf("read the log of task %s: %w", t.ID, err)
		}
	}
	return nil
}

// reach reads a task's log through a manager. A new leader lists a node as ready before it has heard from it.
func (m *machines) reach(ctx context.Context, t swarm.Task) error {
	log, err := m.nodes[nodes[0]].meshd.TaskLogs(ctx, t.ID, client.TaskLogsOptions{ShowStderr: true, Tail: "1"})
	if err != nil {
		return err
	}
	defer log.Close()
	_, err = stdcopy.StdCopy(io.Discard, io.Discard, log)
	return err
}

// membership returns what a machine says of itself.
func (m *machines) membership(machine string) swarm.Info {
	r, err := m.nodes[machine].meshd.Info(m.t.Context(), client.InfoOptions{})
	m.must(err)
	return r.Info.Swarm
}

func (m *machines) leader() (name string) {
	m.require("a manager leads", func(ctx context.Context) error {
		list, err := m.nodes[nodes[0]].meshd.NodeList(ctx, client.NodeListOptions{})
		for _, n := range list.Items {
			if n.ManagerStatus != nil && n.ManagerStatus.Leader {
				name = n.Description.Hostname
				return nil
			}
		}
		return errors.Join(err, errors.New("none does"))
	})
	return name
}

// ledger returns the keys that were acknowledged to the client on a machine.
func (m *machines) ledger(machine string) []string {
	return m.readLedger(filepath.Join(m.ledgers, machine, primary.stack))
}

func (m *machines) keys() (all []string) {
	for name := range m.nodes {
		all = append(all, m.ledger(name)...)
	}
	return all
}

// lostKeys returns the acknowledged keys that the database lacks, except for those of reported rollbacks.
func (m *machines) lostKeys() []string {
	want, have := missing(m.keys(), m.undone), ""
	m.require("the database lists its keys", func(ctx context.Context) (err error) {
		s := m.server()
		have, err = container{node: m.nodes[s.machine], id: s.container}.exec(ctx, primary.listKeys...)
		return err
	})
	return missing(want, strings.Fields(have))
}
