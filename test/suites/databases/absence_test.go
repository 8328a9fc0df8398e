package databases

import (
	"context"
	"flag"
	"fmt"
	"maps"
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

var (
	absencesFlag = flag.Int("apps.absences", long.Size(2, 50), "number of seeds for which meshd is away")
	longestFlag  = flag.Duration("apps.longest-absence", time.Duration(long.Size(35, 600))*time.Second, "the first absence; most are short")
)

const (
	// absenceLabs share the seeds, which mostly wait.
	absenceLabs = 3
	// managersPatience is the time after which they replace the tasks of a node without meshd.
	managersPatience = 23 * time.Second
	// returnGap is long enough for the replacement of the tasks of a node that is still away.
	returnGap = 12 * time.Second
	// generatedPort is the published port of the generated application.
	generatedPort = "8110"
)

// TestAbsence ends meshd on some nodes, while clients use every way into an application. No call may fail.
func TestAbsence(t *testing.T) {
	seed := chooseSeed(t)
	t.Logf("to repeat these absences: -run TestAbsence -apps.seed=%d -apps.absences=%d", seed, *absencesFlag)
	labs := min(absenceLabs, (*absencesFlag+9)/10)
	for first := range labs {
		t.Run(fmt.Sprint("lab", first), func(t *testing.T) {
			t.Parallel()
			s := &shop{drill: &drill{t: t}, calls: map[string][]call{}}
			s.start(lab.Options{Name: fmt.Sprint("absence", first), Managers: []int{1, 3, 1}[first]}, "sample.tar")
			ways := append(s.installInPlace(), s.callGenerated()...)
			for i := first; i < *absencesFlag; i += labs {
				s.rng = rand.New(rand.NewPCG(seed, uint64(i)))
				s.beAbsent(i, ways)
			}
		})
	}
}

// installInPlace deploys services whose tasks cannot move, starts their clients, and returns the names of those.
func (s *shop) installInPlace() []string {
	s.startProviders()
	entry := s.nodes[nodes[0]].Address
	s.do("network create --driver overlay shop")
	for _, service := range []string{
		"db --mount src=db,dst=/data --constraint node.hostname==node3 -p 8101:8080",
		// The replica fails the check. Otherwise it would take over if its node returns first, which resets the connections to the primary.
		"main --mode global --constraint node.hostname!=node1 -p 8102:8080 -l mesh.primary=http://:8080/healthz" +
			` -e SAMPLE_WARMUP={{if~eq~.Node.Hostname~"node2"}}24h{{end}}`,
		"api --mode global --constraint node.hostname!=node1 -l mesh.protocol=8080/http -e SAMPLE_NEEDS=http://db:8080/",
		"web --constraint node.hostname==node2 -l mesh.http.port=8080 -l mesh.http.tls=off -l mesh.http.host=" + entry +
			" -e SAMPLE_NEEDS=http://api:8080/~http://pay.test/ --dns " + s.outside,
		"caller --mode global",
	} {
		s.do(strings.Replace(createService, " -d ", " -q ", 1) + service + " meshd/sample")
	}
	clients := map[string][]string{}
	for _, c := range s.containersOf("caller") {
		for _, url := range []string{"http://db:8080/", "http://main:8080/", "http://api:8080/", "http://tasks.web:8080/", "udp://db:9000"} {
			clients[url+" from "+c.node.Name] = []string{"docker", "--host", "unix://" + c.node.Engine, "exec", "-i", c.id, "sample", url}
		}
	}
	node2, node3 := s.nodes["node2"].Address, s.nodes["node3"].Address
	for _, url := range []string{entry + "/", node2 + ":8101/", node2 + ":8102/", node3 + ":8102/drip", entry + ":8102/drip"} {
		clients[url] = []string{root + "/bin/sample", "http://" + url}
	}
	for name, words := range clients {
		run, last := (*exec.Cmd).Run, len(words)-1
		if words[0] != "docker" {
			run = func(cmd *exec.Cmd) error { return s.lab.Exec(lab.Client, cmd) }
		}
		// A query that a killed daemon has read is lost, and the client repeats it after five seconds.
		s.startClient(name, append(words[:last:last], "probe", "-stdin", "-every", "500ms", "-timeout", "20s", words[last]), run)
	}
	ways := slices.Sorted(maps.Keys(clients))
	s.require("all clients are served", func(context.Context) error { return s.failuresIn(2*time.Second, ways, func() {}) })
	return ways
}

// callGenerated starts two clients of the generated application for each node, and returns their names. One always has a call open.
func (s *shop) callGenerated() (ways []string) {
	for _, node := range nodes {
		for _, path := range []string{"/", "/drip"} {
			url := "http://" + s.nodes[node].Address + ":" + generatedPort + path
			words := []string{root + "/bin/sample", "probe", "-stdin", "-every", "500ms", "-timeout", "20s", url}
			s.startClient(url, words, func(cmd *exec.Cmd) error { return s.lab.Exec(lab.Client, cmd) })
			ways = append(ways, url)
		}
	}
	return ways
}

// installGenerated replaces the generated application, on the workers. It is a chain of services that may be free to move. Each calls the
// next for every request, and the last one usually has a volume. It returns a node with a task of the first.
func (s *shop) installGenerated(ways []string) string {
	old := strings.Fields(s.meshctl("service", "ls", "-q", "--filter", "name=tier"))
	if len(old) > 0 {
		s.do("service rm " + strings.Join(old, " "))
	}
	s.do("node update --availability pause node1")
	app, called := fmt.Sprint("tier", s.rng.Uint32()), ""
	network := app
	s.do("network create --driver overlay " + network)
	for tier := 1 + s.rng.IntN(2); tier >= 0; tier-- {
		name, options := fmt.Sprint(app, "-", tier), "--network "+network
		if called == "" && s.rng.IntN(4) > 0 {
			options += " --mount src=" + name + ",dst=/data"
		} else {
			options += fmt.Sprint(" --replicas ", 1+s.rng.IntN(2))
		}
		if called != "" {
			options += " -e SAMPLE_NEEDS=http://" + called + ":8080/"
		}
		if tier == 0 {
			options += " -p " + generatedPort + ":8080"
		} else if called != "" && s.rng.IntN(2) == 0 { // the next tier shares no network with the last one
			network = name
			s.do("network create --driver overlay " + network)
			options += " --network " + network
		}
		s.logf("generated: %s %s", name, options)
		s.do("service create -q --no-resolve-image --update-monitor 1s --name " + name + " " + options + " meshd/sample")
		called = name
	}
	s.do("node update --availability active node1")
	s.ignoreOpenCalls()
	s.require("all clients are served", func(context.Context) error { return s.failuresIn(2*time.Second, ways, func() {}) })
	return s.containersOf(called)[0].node.Name
}

// failuresIn returns an error if a call fails during a step or for some time after it, or if a client makes none.
func (s *shop) failuresIn(after time.Duration, ways []string, step func()) error {
	s.mu.Lock()
	clear(s.calls)
	s.mu.Unlock()
	step()
	tick.Sleep(s.t.Context(), after)
	s.mu.Lock()
	defer s.mu.Unlock()
	var lines []string
	for _, way := range ways {
		failed := slices.DeleteFunc(slices.Clone(s.calls[way]), func(c call) bool { return c.failure == "" })
		if len(failed) > 0 {
			lines = append(lines, fmt.Sprintf("%s: %d of %d from %s on, such as %s",
				way, len(failed), len(s.calls[way]), failed[0].at.Format(time.StampMilli), failed[0].failure))
		} else if len(s.calls[way]) == 0 {
			lines = append(lines, way+": no calls")
		}
	}
	if len(lines) > 0 {
		return fmt.Errorf("calls have failed: %s", strings.Join(lines, "\n"))
	}
	return nil
}

// beAbsent makes one step. The first ends meshd on both workers for longer than the managers wait, and they return one after the other.
// The second ends it on all nodes.
func (s *shop) beAbsent(step int, ways []string) {
	ctx, set := s.t.Context(), 1+s.rng.IntN(7)
	lasts := pick(s.rng, []time.Duration{0, time.Second, 12 * time.Second, 28 * time.Second, 40 * time.Second})
	switch step {
	case 0:
		set, lasts = 0b110, *longestFlag
	case 1:
		set = 0b111
	}
	signals := map[string]syscall.Signal{}
	for i, node := range nodes {
		if set&(1<<i) != 0 {
			signals[node] = pick(s.rng, []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM})
		}
	}
	late := ""
	if step < absenceLabs || lasts > managersPatience {
		if front := s.installGenerated(ways); step == 0 {
			late = front
		}
	}
	s.logf("step %d: %v for %v", step, signals, lasts)
	err := s.failuresIn(4*time.Second, ways, func() {
		for node, signal := range signals {
			s.must(s.lab.Signal(ctx, node, lab.Meshd, signal))
			s.must(s.lab.WaitEnded(ctx, node, lab.Meshd))
		}
		tick.Sleep(ctx, lasts)
		for node := range signals {
			if node != late {
				s.must(s.lab.Start(ctx, node))
			}
		}
		if late != "" {
			tick.Sleep(ctx, returnGap)
			s.must(s.lab.Start(ctx, late))
		}
		s.require("all nodes are ready", func(context.Context) error { return s.countNodes("Ready", len(nodes)) })
	})
	if err != nil {
		s.t.Errorf("step %d, %v for %v: %v", step, signals, lasts, err)
		s.dump()
	}
}
