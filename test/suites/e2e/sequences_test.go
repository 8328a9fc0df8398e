package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/long"
)

const (
	// roundsVariable is the environment variable with the number of rounds in TestSequences, and seedVariable the one with the number of the first.
	roundsVariable, seedVariable = "MESHD_TEST_ROUNDS", "MESHD_TEST_SEED"
	// hostsVariable lists the managers of an existing swarm, separated by commas, with the leader first. With it, TestSequences checks whether its
	// expectations hold there, for example for Docker's own swarm.
	hostsVariable = "MESHD_TEST_HOSTS"
)

// TestSequences sends requests to a swarm of three managers without pauses, as scripts and SDKs do. Each call follows each other one, at the leader,
// at a follower, and at random managers.
func TestSequences(t *testing.T) {
	requireMachine(t)
	first, rounds := number(t, seedVariable, 0), number(t, roundsVariable, 1)
	c, apis := managers(t)
	for i, way := range []struct {
		name string
		apis []*client.Client
	}{{"leader", apis[:1]}, {"follower", apis[1:2]}, {"any manager", apis}} {
		t.Run(way.name, func(t *testing.T) {
			failed := 0
			for round := first; round < first+rounds; round++ {
				if err := pairs(t, way.apis, uint64(i*1000+round)); err != nil {
					failed++
					t.Errorf("round %d: %v", round, err)
				}
			}
			t.Logf("%d of %d rounds failed", failed, rounds)
		})
	}
	if c == nil {
		return // the remaining tests need a lab
	}
	lead := c.leader("node1")
	for i, n := range []string{c.other(lead), lead} {
		if i == 0 || rounds > 1 {
			t.Run("stacks at "+n, func(t *testing.T) {
				long.Only(t)
				t.Parallel()
				testStackSequences(t, c, n, 8910+i, first, rounds)
			})
		}
	}
	t.Run("nodes", func(t *testing.T) {
		t.Parallel()
		testNodeSequences(t, c, lead, "node4", rounds)
	})
}

// number returns the value of an environment variable, or otherwise if it is not set.
func number(t *testing.T, variable string, otherwise int) int {
	t.Helper()
	text := os.Getenv(variable)
	if text == "" {
		return otherwise
	}
	n, err := strconv.Atoi(text)
	if err != nil {
		t.Fatalf("%s: %v", variable, err)
	}
	return n
}

// managers returns clients of all managers, with the leader's first. The lab is nil if the swarm runs elsewhere.
func managers(t *testing.T) (*cluster, []*client.Client) {
	t.Helper()
	connect := func(host string) *client.Client {
		api, err := client.New(client.WithHost(host))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { api.Close() })
		return api
	}
	var apis []*client.Client
	if hosts := os.Getenv(hostsVariable); hosts != "" {
		for host := range strings.SplitSeq(hosts, ",") {
			apis = append(apis, connect(host))
		}
		return nil, apis
	}
	c := up(t, labname.Of("e2eseq"), "--nodes", "4", "--managers", "3")
	c.loadSample()
	lead := c.leader("node1")
	apis = append(apis, connect("unix://"+c.socket(lead)))
	for _, n := range c.nodes() {
		if n.Name != lead && n.Name != "node4" {
			apis = append(apis, connect("unix://"+n.Socket))
		}
	}
	return c, apis
}

// pairs runs one walk. It then checks that the resulting service works, and that everything can be removed.
func pairs(t *testing.T, apis []*client.Client, seed uint64) error {
	ctx, cancel := context.WithTimeout(t.Context(), 4*patience)
	defer cancel()
	w := &walk{
		ctx: ctx, apis: apis, rand: rand.New(rand.NewPCG(seed, 0)), have: map[string]*model{},
		name: fmt.Sprintf("walk-%d", seed), port: 8900, image: image,
	}
	began := time.Now()
	err := w.allPairs()
	t.Logf("seed %d: %d calls in %.1f s", seed, w.steps, time.Since(began).Seconds())
	if err == nil {
		err = w.converge()
	}
	return errors.Join(err, w.clear(), w.events(began))
}

// converge waits until the service is in the desired state.
func (w *walk) converge() error {
	calls := w.calls()
	for _, name := range []string{"network", "secret", "config", serviceSort} {
		if w.have[name] == nil {
			if err := w.step(name+" create", calls[name+" create"]); err != nil {
				return err
			}
		}
	}
	if err := w.step("service update", calls["service update"]); err != nil {
		return err
	}
	o, env := w.have[serviceSort], "WALK="+w.have[serviceSort].label
	filters := client.Filters{}.Add("service", w.name)
	return until(patience, func() error {
		r, err := w.apis[0].TaskList(w.ctx, client.TaskListOptions{Filters: filters})
		if err != nil {
			return err
		}
		running := uint64(0)
		for _, t := range r.Items {
			if t.Status.State == swarm.TaskStateRunning && slices.Contains(t.Spec.ContainerSpec.Env, env) {
				running++
			}
			if t.Status.State == swarm.TaskStateRejected || t.Status.State == swarm.TaskStateFailed {
				return fmt.Errorf("task %s is %s: %s", t.ID, t.Status.State, t.Status.Err)
			}
		}
		if running != o.replicas {
			return fmt.Errorf("%d of %d tasks run: %+v", running, o.replicas, r.Items)
		}
		return nil
	})
}

// clear removes all objects without pauses, beginning with the service. No manager may still have them.
func (w *walk) clear() error {
	var errs []error
	sorts := w.sorts()
	slices.Reverse(sorts)
	for _, s := range sorts {
		if w.have[s.name] != nil {
			errs = append(errs, w.step("last "+s.name+" remove", func(api *client.Client) error { return w.remove(api, s) }))
		}
		for i, api := range w.apis {
			_, err := s.inspect(api, w.name)
			if err := refusal(err, errdefs.IsNotFound, ""); err != nil {
				errs = append(errs, fmt.Errorf("removed %s at manager %d: %w", s.name, i, err))
			}
		}
	}
	return errors.Join(errs...)
}

// stamp returns a time in the format that clients use for events.
func stamp(at time.Time) string { return fmt.Sprintf("%d.%09d", at.Unix(), at.Nanosecond()) }

// events compares the swarm's events with the creations and removals of the walk.
func (w *walk) events(began time.Time) error {
	r := w.apis[0].Events(w.ctx, client.EventsListOptions{
		Since: stamp(began), Until: stamp(time.Now()), Filters: client.Filters{}.Add("scope", "swarm").Add("event", "create", "remove"),
	})
	var told []string
	for {
		select {
		case m := <-r.Messages:
			if m.Actor.Attributes["name"] == w.name {
				told = append(told, fmt.Sprint(m.Type, " ", m.Action, " ", m.Actor.ID))
			}
			continue
		case err := <-r.Err:
			if !errors.Is(err, io.EOF) {
				return err
			}
		}
		break
	}
	if !slices.Equal(told, w.told) {
		return fmt.Errorf("the events are\n%s\nwant\n%s", strings.Join(told, "\n"), strings.Join(w.told, "\n"))
	}
	return nil
}

// until repeats a check until it succeeds. After the time limit, it returns the last error.
func until(limit time.Duration, check func() error) error {
	return eventually.Within(limit).Every(limit / 500).Try(check)
}
