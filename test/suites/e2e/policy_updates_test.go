package e2e

import (
	"flag"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/probe"
)

var policyUpdates = flag.Int("e2e.policy-updates", inLongRun(2, 1), "number of updates in TestPolicy; make test-long STEP=policy runs 50")

// testUpdatesUnderPolicy replaces the tasks of both web servers, and of three clients that call from their first moment. vote accepts the
// friend and not the stranger. The prisoner may not call the outside.
func testUpdatesUnderPolicy(t *testing.T, b ballot) {
	b.mustDocker("node1", "swarm", "update", "--task-history-limit", strconv.Itoa(*policyUpdates+5)) // keeps the logs
	b.mustDocker("node1", "service", "update", "--detach", "--label-add", "mesh.allow.from=friend:80,outside:80", "voting_vote")
	b.policy("wait")
	clients := map[string]struct{ label, target, want string }{
		"friend":   {"mesh.allow.to=voting_vote:80", "voting_vote", " ok "},
		"stranger": {"rules=none", "voting_vote", "connect: connection refused"},
		"prisoner": {"mesh.allow.to=none", b.server, "connect: connection refused"},
	}
	services := []string{"voting_vote", "voting_result"}
	for name, c := range clients {
		b.create(name, "--network", "voting_front", "--label", c.label, image, "sample", "probe", "-every", "50ms", "-timeout", "20s", "http://"+c.target)
		b.running("node1", name, 1)
		services = append(services, name)
	}
	began := time.Now()
	visitors := []*probe.Probe{b.visit("node1", "5000"), b.visit("node3", "5001")} // result asks the database for each request
	for round := range *policyUpdates {
		b.replaceTasks(services, round)
	}
	for _, p := range visitors {
		if err := p.Stop(); err != nil {
			t.Error(err)
		}
		all, lost := p.Between(began, time.Now()), p.Failures(began, time.Now())
		if t.Logf("%v: %d requests", p, len(all)); len(all) == 0 || len(lost) > 0 {
			t.Errorf("%v lost these: %v", p, lost)
		}
	}
	for name, c := range clients {
		calls := strings.Split(b.mustDocker("node1", "service", "logs", name), "\n")
		t.Logf("%s: %d calls", name, len(calls))
		for _, call := range calls {
			if !strings.Contains(call, c.want) {
				t.Errorf("%s: %q, want %q", name, call, c.want)
			}
		}
		b.mustDocker("node1", "service", "rm", name)
	}
}

// visit calls a published port from the outside until the test ends.
func (b ballot) visit(node, port string) *probe.Probe {
	p, err := probe.Start(b.lab().Lab, probe.Spec{
		Node: lab.Client, Sample: filepath.Join(b.bin, "sample"), Target: "http://" + net.JoinHostPort(b.address(node), port),
		Every: 50 * time.Millisecond, Timeout: 20 * time.Second,
	})
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() { _ = p.Stop() })
	return p
}

// replaceTasks updates services at the same time, and waits for the end. The clients move to another node in each round.
func (b ballot) replaceTasks(services []string, round int) {
	on := func(round int) string { return fmt.Sprintf("node.hostname==node%d", round%3+1) }
	for _, name := range services {
		args := []string{"service", "update", name, "--detach", "--force", "--update-monitor", "500ms"}
		if strings.HasPrefix(name, "voting_") {
			args = append(args, "--update-order", "start-first") // the other flag would set stop-first
		} else {
			args = append(args, "--constraint-rm", on(round), "--constraint-add", on(round+1))
		}
		b.mustDocker("node1", args...)
	}
	b.eventually(fmt.Sprintf("update %d is completed", round+1), func() error {
		states := b.mustDocker("node1", append([]string{"service", "inspect", "--format", "{{with .UpdateStatus}}{{.State}}{{end}},"}, services...)...)
		if strings.Count("\n"+states, "\ncompleted,") != len(services) {
			return fmt.Errorf("%v are %q", services, states)
		}
		return nil
	})
}
