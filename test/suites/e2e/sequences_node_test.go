package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// testNodeSequences creates a swarm and uses it immediately. Then the same machine joins another swarm and is removed from it.
func testNodeSequences(t *testing.T, c *cluster, lead, node string, rounds int) {
	c.mustDocker(node, "swarm", "leave")
	c.mustDocker(lead, "node", "rm", "--force", node)
	failed := 0
	for round := range rounds {
		s := script{cluster: c.sub(t), round: round}
		s.newSwarm(node)
		s.member(lead, node)
		if s.failed {
			failed++
		}
	}
	t.Logf("%d of %d rounds failed", failed, rounds)
}

// script runs commands without pauses, and continues after errors.
type script struct {
	*cluster
	round  int
	failed bool
}

func (s *script) run(node string, args ...string) string {
	s.t.Helper()
	r := s.docker(node, args...)
	if r.code != 0 {
		s.fail("docker (%s) %s: %v", node, strings.Join(args, " "), r)
	}
	return r.out
}

func (s *script) fail(format string, args ...any) {
	s.t.Helper()
	s.failed = true
	s.t.Errorf("round %d: "+format, append([]any{s.round}, args...)...)
}

func (s *script) newSwarm(node string) {
	s.t.Helper()
	s.run(node, "swarm", "init", "--advertise-addr", s.address(node))
	began := time.Now()
	s.run(node, "network", "create", "--driver", "overlay", "--attachable", "fresh")
	s.run(node, "run", "--rm", "--network", "fresh", image, "true")
	s.run(node, "network", "rm", "fresh")
	if err := until(5*time.Second, func() error {
		if r := s.docker(node, "network", "inspect", "fresh"); r.code == 0 {
			return fmt.Errorf("a removed network still exists: %v", r)
		}
		return nil
	}); err != nil {
		s.fail("%v", err)
	}
	s.run(node, "swarm", "update", "--task-history-limit", "3")
	s.run(node, "service", "create", "-d", "--name", "plain", image)
	s.run(node, "service", "create", "-d", "--name", "web", "--publish", "8902:8080", image)
	s.run(node, "service", "rm", "web")
	s.run(node, "service", "create", "-d", "--name", "web", "--publish", "8902:8080", image)
	s.run(node, "service", "scale", "-d", "web=2")
	s.run(node, "service", "rm", "web", "plain")
	// Docker also updates a service when it assigns an address or a port, and only then.
	want := []string{"create plain", "create web", "update web", "remove web", "create web", "update web", "update web", "remove web", "remove plain"}
	told := s.run(node, "events", "--since", stamp(began), "--until", stamp(time.Now()), "--filter", "type=service",
		"--format", `{{.Action}} {{.Actor.Attributes.name}}{{with index .Actor.Attributes "updatestate.new"}} {{.}}{{end}}`)
	told = strings.Replace(told, "update web completed\n", "", 1) // if the scaling ends before the removal
	if got := strings.Split(told, "\n"); !slices.Equal(got, want) {
		s.fail("the events are %q, want %q", got, want)
	}
	s.run(node, "swarm", "leave", "--force")
}

// member joins as a manager, and is demoted and removed immediately.
func (s *script) member(lead, node string) {
	s.t.Helper()
	// Managers refuse requests while they have no leader, which may happen on a busy machine.
	token, addr := s.run(lead, "swarm", "join-token", "-q", "manager"), s.address(lead)+":2377"
	s.eventually("the node joins", func() error {
		if r := s.docker(node, "swarm", "join", "--token", token, addr); r.code != 0 {
			return fmt.Errorf("swarm join: %v", r)
		}
		return nil
	})
	id := s.run(node, "info", "--format", "{{.Swarm.NodeID}}")
	s.run(lead, "node", "demote", id)
	s.run(lead, "node", "rm", "--force", id)
	if r := s.docker(lead, "node", "inspect", id); r.code == 0 {
		s.fail("a removed node still exists: %v", r)
	}
	s.run(node, "swarm", "leave", "--force")
}
