package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// stackFile has an object of each kind. Its tasks may fail only once. They never run on the fourth node, which leaves and joins in the meantime.
const stackFile = `version: "3.8"
services:
  web:
    image: %[1]s
    environment: {WALK: "%[2]d"}
    ports: ["%[3]d:8080"]
    networks: [net]
    secrets: [key]
    configs: [conf]
    stop_grace_period: 1s
    deploy: {replicas: 2, restart_policy: {max_attempts: 1}, placement: {constraints: ["node.hostname != node4"]}}
  back:
    image: %[1]s
    networks: [net]
    stop_grace_period: 1s
    deploy: {restart_policy: {max_attempts: 1}, placement: {constraints: ["node.hostname != node4"]}}
networks: {net: {attachable: true}}
secrets: {key: {file: data}}
configs: {conf: {file: data}}
`

// stackWalk runs commands for one stack with the official client, and knows the expected results.
type stackWalk struct {
	*cluster
	node, name, dir string
	port, files     int
	// replicas and file describe the last deployed version of the service. They are zero if there is none.
	replicas, file int
}

// call runs a command, and checks its exit status and output.
func (w *stackWalk) call(code int, text string, args ...string) error {
	if r := w.docker(w.node, args...); r.code != code || !strings.Contains(r.out+r.err, text) {
		return fmt.Errorf("docker %s: want exit code %d and %q, got %v", strings.Join(args, " "), code, text, r)
	}
	return nil
}

func (w *stackWalk) deploy(file int) error {
	path := filepath.Join(w.dir, fmt.Sprintf("%d.yml", file))
	if err := os.WriteFile(path, fmt.Appendf(nil, stackFile, image, file, w.port), 0o600); err != nil {
		return err
	}
	w.replicas, w.file = 2, file
	return w.call(0, w.name+"_web", "stack", "deploy", "--resolve-image", "never", "-c", path, w.name)
}

func (w *stackWalk) inspect() error {
	args := []string{"service", "inspect", w.name + "_web", "--format", "{{.Spec.Mode.Replicated.Replicas}} {{.Spec.TaskTemplate.ContainerSpec.Env}}"}
	if w.replicas == 0 {
		return w.call(1, "no such service", args...)
	}
	return w.call(0, fmt.Sprintf("%d [WALK=%d]", w.replicas, w.file), args...)
}

func (w *stackWalk) scale() error {
	args := []string{"service", "scale", "-d"}
	if w.replicas == 0 {
		return w.call(1, "not found", append(args, w.name+"_web=2")...)
	}
	w.replicas = w.replicas%3 + 1
	return w.call(0, "scaled to", append(args, fmt.Sprintf("%s_web=%d", w.name, w.replicas))...)
}

func (w *stackWalk) remove() error {
	text := "Removing network " + w.name + "_net"
	if w.replicas == 0 {
		text = "Nothing found in stack"
	}
	w.replicas = 0
	return w.call(0, text, "stack", "rm", w.name)
}

// calls returns the calls that follow each other in all combinations.
func (w *stackWalk) calls() []func() error {
	return []func() error{
		func() error { return w.deploy(1) },
		func() error { w.files++; return w.deploy(1 + w.files) },
		w.inspect, w.scale, w.remove,
	}
}

// runs waits until all tasks of the last deployed version are running.
func (w *stackWalk) runs() error {
	return until(patience, func() error {
		r := w.docker(w.node, "stack", "services", "--format", "{{.Name}} {{.Replicas}}", w.name)
		if !strings.Contains(r.out, w.name+"_back 1/1") || !strings.Contains(r.out, fmt.Sprintf("%s_web %d/%[2]d", w.name, w.replicas)) {
			return fmt.Errorf("the stack is not running: %v\n%v", r, w.docker(w.node, "stack", "ps", "--no-trunc", w.name))
		}
		return nil
	})
}

// all runs every pair of calls, and then removes and deploys the running stack again.
func (w *stackWalk) all(r *rand.Rand) error {
	calls := w.calls()
	for i, c := range circuit(len(calls), r) {
		if err := calls[c](); err != nil {
			return fmt.Errorf("call %d: %w", i, err)
		}
	}
	for _, step := range []func() error{func() error { return w.deploy(1) }, w.runs, w.remove, func() error { return w.deploy(2) }, w.runs, w.remove, w.gone} {
		if err := step(); err != nil {
			return fmt.Errorf("after all calls: %w", err)
		}
	}
	return nil
}

// gone waits until the stack's network is removed on all managers. Docker needs up to 5 s for that.
func (w *stackWalk) gone() error {
	return until(5*time.Second, func() error {
		for _, n := range []string{"node1", "node2", "node3"} {
			if r := w.docker(n, "network", "inspect", w.name+"_net"); r.code == 0 || !strings.Contains(r.err, "not found") && !strings.Contains(r.err, "No such network") {
				return fmt.Errorf("the network still exists on %s: %v", n, r)
			}
		}
		return nil
	})
}

// testStackSequences deploys, inspects, changes, scales and removes a stack without pauses.
func testStackSequences(t *testing.T, c *cluster, node string, port, first, rounds int) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "data"), []byte("sesame"), 0o600); err != nil {
		t.Fatal(err)
	}
	failed := 0
	for round := first; round < first+rounds; round++ {
		w := &stackWalk{cluster: c.sub(t), node: node, port: port, name: fmt.Sprintf("%s-stack%d", node, round), dir: dir}
		began := time.Now()
		if err := w.all(rand.New(rand.NewPCG(uint64(round), 1))); err != nil {
			failed++
			t.Errorf("round %d: %v", round, err)
			w.docker(node, "stack", "rm", w.name)
		}
		t.Logf("round %d: %.1f s", round, time.Since(began).Seconds())
	}
	t.Logf("%d of %d rounds failed", failed, rounds)
}
