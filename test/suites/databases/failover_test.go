package databases

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/test/support/long"
)

var lossesFlag = flag.Int("apps.losses", long.Size(1, 25), "number of seeds for which nodes lose meshd and more")

// loss is a fault of a worker that ends its heartbeats.
type loss struct {
	name string
	// harmless is set if the tasks go on serving, and noNames if they resolve no names meanwhile.
	harmless, noNames bool
	// inflict gets the container of the node's web service. Its result lets the node start again.
	inflict func(s *shop, node, web string) (undo func())
}

var losses = []loss{
	{name: "another machine answers for it", inflict: func(s *shop, node, _ string) func() {
		address := s.nodes[node].Address + "/32 dev eth0"
		s.ip(lab.Client, "address add "+address)
		s.must(s.lab.Kill(s.t.Context(), node))
		s.ip(nodes[0], "neighbour flush dev eth0")
		return func() {
			s.ip(lab.Client, "address delete "+address)
			s.ip(nodes[0], "neighbour flush dev eth0")
		}
	}},
	{name: "web is paused", inflict: func(s *shop, node, web string) func() {
		s.endMeshd(node)
		s.onEngine(node, "pause", web)
		return func() { s.onEngine(node, "unpause", web) }
	}},
	{name: "meshd is frozen", harmless: true, noNames: true, inflict: func(s *shop, node, _ string) func() {
		return s.freeze(node, "meshd")
	}},
	{name: "meshd, the engine and the containers hang", inflict: func(s *shop, node, _ string) func() {
		return s.hang(node, "meshd", "dockerd")
	}},
	{name: "meshd is stopped", harmless: true, inflict: func(s *shop, node, _ string) func() {
		s.endMeshd(node)
		return func() {}
	}},
	{name: "web has ended", inflict: func(s *shop, node, web string) func() {
		s.endMeshd(node)
		s.onEngine(node, "kill", "--signal", "TERM", web)
		return func() {}
	}},
	{name: "only the kernel runs", inflict: func(s *shop, node, _ string) func() {
		return s.hang(node, "sh", "meshd", "dockerd")
	}},
	{name: "the process of web is suspended", inflict: func(s *shop, node, web string) func() {
		s.endMeshd(node)
		s.onEngine(node, "kill", "--signal", "STOP", web)
		return func() { s.onEngine(node, "kill", "--signal", "CONT", web) }
	}},
	{name: "the control port is blocked", harmless: true, inflict: func(s *shop, node, _ string) func() {
		const table = "table inet blocked"
		const chain = " { chain out { type filter hook output priority -10; tcp dport 2377 drop; }; }"
		s.must(s.lab.Exec(node, exec.Command("nft", table+chain)))
		return func() { s.must(s.lab.Exec(node, exec.Command("nft", "delete "+table))) }
	}},
}

// TestAbsenceAllowsFailover gives each worker a stateless web service with generated neighbours, and then a fault. A service whose task
// serves no more must serve again on another node. One whose task still serves must fail no call.
func TestAbsenceAllowsFailover(t *testing.T) {
	seed := chooseSeed(t)
	t.Logf("to repeat these faults: -run TestAbsenceAllowsFailover -apps.seed=%d -apps.losses=%d", seed, *lossesFlag)
	s := &shop{drill: &drill{t: t}, calls: map[string][]call{}}
	s.start(lab.Options{Name: "failover", Managers: 1}, "sample.tar")
	for _, node := range nodes[1:] {
		words := []string{root + "/bin/sample", "probe", "-stdin", "-every", "500ms", "-timeout", "5s"}
		url := "http://" + s.nodes[nodes[0]].Address + ":" + webPort(node) + "/"
		s.startClient(node, append(words, url), func(cmd *exec.Cmd) error { return s.lab.Exec(lab.Client, cmd) })
	}
	for step := 0; step < *lossesFlag && !t.Failed(); step++ {
		s.rng = rand.New(rand.NewPCG(seed, uint64(step)))
		s.lose(step, step == *lossesFlag-1)
	}
}

func webPort(node string) string { return "811" + strings.TrimPrefix(node, "node") }

// lose makes one step. The first ones take the faults in their order, beside a task that cannot move.
func (s *shop) lose(step int, last bool) {
	faults := map[string]loss{}
	for i, node := range nodes[1:] {
		listed := 2*step+i < len(losses)
		faults[node] = pick(s.rng, losses)
		if listed {
			faults[node] = losses[2*step+i]
		}
		s.installBeside(node, fmt.Sprint(node, "-", step), faults[node], listed || s.rng.IntN(2) == 0)
	}
	s.do("node update --availability active " + nodes[0])
	s.ignoreOpenCalls()
	var harmed, unharmed []string
	var undo []func()
	for node, fault := range faults {
		s.logf("step %d: on %s, %s", step, node, fault.name)
		if fault.harmless {
			unharmed = append(unharmed, node)
		} else {
			harmed = append(harmed, node)
		}
	}
	s.require("all clients are served", func(context.Context) error { return s.failuresIn(time.Second, nodes[1:], func() {}) })
	err := s.failuresIn(0, unharmed, func() {
		for _, node := range nodes[1:] {
			web := strings.TrimSpace(s.onEngine(node, "ps", "-q", "--filter", fmt.Sprint("name=web-", node, "-", step)))
			undo = append(undo, faults[node].inflict(s, node, web))
		}
		for _, node := range harmed {
			s.eventually("web leaves "+node, func(context.Context) error { return s.runsOn(fmt.Sprint("web-", node, "-", step), nodes[0]) })
		}
		s.eventually("both workers are down", func(context.Context) error { return s.countNodes("Down", len(faults)) })
		if len(unharmed) > 0 {
			tick.Sleep(s.t.Context(), replacementTime)
		}
	})
	if err != nil {
		s.t.Errorf("step %d: %v", step, err)
	}
	s.eventually("the new tasks serve", func(context.Context) error { return s.failuresIn(3*time.Second, harmed, func() {}) })
	for _, fn := range undo {
		fn()
	}
	if last {
		return
	}
	for node := range faults {
		s.must(s.lab.Start(s.t.Context(), node))
	}
	s.require("all nodes are ready", func(context.Context) error { return s.countNodes("Ready", len(nodes)) })
	s.do("service rm " + strings.Join(strings.Fields(s.meshctl("service", "ls", "-q")), " "))
}

// replacementTime is longer than the managers take to replace a task, once its node is down.
const replacementTime = 10 * time.Second

// installBeside starts a web service on a node that it may leave. Its network has a global service that it calls, a task with a volume if
// pinned is set, or both.
func (s *shop) installBeside(node, app string, fault loss, pinned bool) {
	s.do("network create --driver overlay " + app)
	create := func(name, options string) {
		s.logf("generated: %s-%s %s", name, app, options)
		s.do(fmt.Sprintf("service create -d --no-resolve-image --network %s --name %s-%[1]s %[3]s meshd/sample", app, name, options))
	}
	web := "-p " + webPort(node) + ":8080"
	if !pinned || s.rng.IntN(2) == 0 {
		other := map[string]string{"node2": "node3", "node3": "node2"}[node]
		s.openOnly(nodes[0], node)
		create("agent", "--mode global --constraint node.hostname!="+other)
		s.require("the agents run", func(context.Context) error { return s.runsOn("agent-"+app, nodes[0], node) })
		if !fault.noNames {
			web += " -e SAMPLE_NEEDS=http://agent-" + app + ":8080/"
		}
	}
	s.openOnly(node)
	create("web", web)
	if pinned {
		create("reports", "--mount src="+app+",dst=/data")
		s.require("reports runs", func(context.Context) error { return s.runsOn("reports-"+app, node) })
	}
	s.require("web runs", func(context.Context) error { return s.runsOn("web-"+app, node) })
}

// openOnly lets only some nodes take new tasks.
func (s *shop) openOnly(open ...string) {
	for _, node := range nodes {
		availability := "pause"
		if slices.Contains(open, node) {
			availability = "active"
		}
		s.do("node update --availability " + availability + " " + node)
	}
}

// runsOn returns an error unless a task of the service runs on each of the nodes.
func (s *shop) runsOn(service string, wanted ...string) error {
	out, err := s.try("service", "ps", "--format", "{{.Node}} {{.CurrentState}}", service)
	for _, node := range wanted {
		if !strings.Contains(out, node+" Running") {
			return errors.Join(fmt.Errorf("the tasks of %s are %q", service, out), err)
		}
	}
	return nil
}

// countNodes returns an error unless a number of nodes have a status.
func (s *shop) countNodes(status string, want int) error {
	out, err := s.try("node", "ls", "--format", "{{.Status}}")
	if strings.Count(out, status) != want {
		return errors.Join(fmt.Errorf("they are %q", out), err)
	}
	return nil
}

func (s *shop) ip(machine, args string) {
	s.must(s.lab.Exec(machine, exec.Command("ip", strings.Fields(args)...)))
}

func (s *shop) onEngine(node string, args ...string) string {
	out, err := docker(s.t.Context(), s.nodes[node].Engine, args...)
	s.must(err)
	return out
}

func (s *shop) endMeshd(node string) {
	s.must(s.lab.Signal(s.t.Context(), node, lab.Meshd, pick(s.rng, []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM})))
	s.must(s.lab.WaitEnded(s.t.Context(), node, lab.Meshd))
}

// freeze suspends the processes of a node that have some names.
func (s *shop) freeze(node string, names ...string) (thaw func()) {
	var pids []int
	for _, name := range names {
		found, err := s.lab.Processes(node, name)
		s.must(err)
		pids = append(pids, found...)
	}
	signal := func(sig syscall.Signal) {
		for _, pid := range pids {
			_ = syscall.Kill(pid, sig) // it may have ended
		}
	}
	signal(syscall.SIGSTOP)
	return func() { signal(syscall.SIGCONT) }
}

// hang pauses all containers of a node, and then freezes some of its processes.
func (s *shop) hang(node string, processes ...string) (undo func()) {
	all := strings.Fields(s.onEngine(node, "ps", "-q", "--filter", "label=com.docker.swarm.task.id"))
	s.onEngine(node, append([]string{"pause"}, all...)...)
	thaw := s.freeze(node, processes...)
	return func() {
		thaw()
		s.onEngine(node, append([]string{"unpause"}, all...)...)
	}
}
