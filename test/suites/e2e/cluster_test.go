// Package e2e tests a real cluster of complete nodes in a lab, through the built binaries and the official docker client. The subtests of TestCluster
// share one lab and run in order. Those that cause failures come last.
package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/cmd/meshctl/lab/slowness"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/labtest"
	"github.com/meshd/meshd/test/support/long"
	"github.com/meshd/meshd/test/support/need"
)

// labName is the lab of TestCluster.
var labName = labname.Of("e2e")

// patience is the timeout of each wait. It is long, since machines that run tests are slow and shared.
var patience = slowness.Stretch(90 * time.Second)

// result is the output and the exit status of a command.
type result struct {
	out, err string
	code     int
}

func (r result) String() string {
	return fmt.Sprintf("exit %d\nstdout: %s\nstderr: %s", r.code, r.out, r.err)
}

// cluster is a lab.
type cluster struct {
	t    *testing.T
	name string
	bin  string
	env  []string // of all commands, in addition to the environment of the test
}

// up starts a lab, and removes it at the end of the test.
func up(t *testing.T, name string, args ...string) *cluster {
	t.Helper()
	c := prepare(t, name)
	c.up(args...)
	return c
}

// prepare returns a lab that does not run yet.
func prepare(t *testing.T, name string) *cluster {
	return &cluster{t: t, name: name, bin: need.Path("bin")}
}

// up uses meshctl and not labtest.Start, so that these tests cover the commands, and the daemons get c.env.
func (c *cluster) up(args ...string) {
	c.t.Helper()
	c.check(labname.Clear(c.t.Context(), c.name))
	c.t.Cleanup(func() { c.run(c.t, "down", "meshctl", "lab", "down", "--name", c.name) })
	labtest.CheckAtEnd(c.t, c.name, func() { labtest.LogTails(c.t, c.name, 60) })
	c.must(append([]string{"meshctl", "lab", "up", "--name", c.name}, args...)...)
}

// loadSample loads the sample image into all engines.
func (c *cluster) loadSample() {
	c.t.Helper()
	c.must("meshctl", "lab", "load", "--name", c.name, "../../../build/sample.tar")
}

// lab returns the lab, for functions that meshctl does not have.
func (c *cluster) lab() *labtest.Lab {
	c.t.Helper()
	l, err := lab.Open(c.name, io.Discard)
	c.check(err)
	return &labtest.Lab{Lab: l}
}

func (c *cluster) check(err error) {
	c.t.Helper()
	labtest.Must(c.t, err)
}

// outsideNetns returns the namespace of the machine outside of the cluster.
func (c *cluster) outsideNetns() labtest.Netns { return labtest.NetnsOf(c.name, lab.Client) }

// wrap makes the lab start a daemon with additional flags for each node. The returned function sets a node's flags for its next start.
func (c *cluster) wrap(daemon string) (set func(node, flags string)) {
	t := c.t
	t.Helper()
	dir := t.TempDir()
	path := filepath.Join(dir, daemon)
	own := filepath.Join(c.bin, daemon)
	if daemon == lab.Meshd {
		c.env = append(c.env, "MESHD="+path)
	} else {
		var err error
		if own, err = exec.LookPath(daemon); err != nil {
			t.Fatal(err)
		}
		c.env = append(c.env, "PATH="+dir+":"+os.Getenv("PATH"))
	}
	script := fmt.Sprintf(`#!/bin/sh
for n in %s/*.flags; do
	case "$*" in */$(basename $n .flags)/*) set -- "$@" $(cat $n); break;; esac
done
# With this backend, the engine does not turn on forwarding, and refuses to start without it.
case "$*" in *=nftables*) sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1;; esac
exec %s "$@"
`, dir, own)
	if err := os.WriteFile(path, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	return func(node, flags string) {
		if err := os.WriteFile(filepath.Join(dir, node+".flags"), []byte(flags), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// sub returns the cluster for a subtest.
func (c *cluster) sub(t *testing.T) *cluster {
	s := *c
	s.t = t
	return &s
}

func (c *cluster) socket(node string) string {
	return filepath.Join("/run/meshd", c.name, node, "meshd.sock")
}

// run executes a command. Binaries in bin have precedence.
func (c *cluster) run(t *testing.T, what string, args ...string) result {
	t.Helper()
	return c.runEnv(what, nil, args...)
}

func (c *cluster) runEnv(what string, env []string, args ...string) result {
	c.t.Helper()
	r, err := c.capture((*exec.Cmd).Run, env, args)
	if err != nil {
		c.t.Fatalf("%s: %v: %v", what, args, err)
	}
	return r
}

// capture executes a command with run. It returns an error if the command has no exit status.
func (c *cluster) capture(run func(*exec.Cmd) error, env, args []string) (result, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, c.resolve(args)[0], args[1:]...)
	cmd.Env = slices.Concat(os.Environ(), c.env, env)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	err := run(cmd)
	r := result{out: strings.TrimSpace(out.String()), err: strings.TrimSpace(errs.String())}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		r.code, err = exit.ExitCode(), nil
	}
	return r, err
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// must runs a command that has to succeed, and returns its output.
func (c *cluster) must(args ...string) string {
	c.t.Helper()
	r := c.run(c.t, "must", args...)
	if r.code != 0 {
		c.t.Fatalf("%s: %v", strings.Join(args, " "), r)
	}
	return r.out
}

// docker runs the official client against a node.
func (c *cluster) docker(node string, args ...string) result {
	c.t.Helper()
	return c.runEnv("docker", []string{"DOCKER_HOST=unix://" + c.socket(node)}, append([]string{"docker"}, args...)...)
}

// mustDocker is like docker, for commands that have to succeed.
func (c *cluster) mustDocker(node string, args ...string) string {
	c.t.Helper()
	r := c.docker(node, args...)
	if r.code != 0 {
		c.t.Fatalf("docker (%s) %s: %v", node, strings.Join(args, " "), r)
	}
	return r.out
}

// meshctl runs meshctl against a node.
func (c *cluster) meshctl(node string, args ...string) result {
	c.t.Helper()
	return c.runEnv("meshctl", []string{"DOCKER_HOST=unix://" + c.socket(node)}, append([]string{"meshctl"}, args...)...)
}

const notFound = "not found"

// refused checks that a command failed with an error that contains want.
func (c *cluster) refused(r result, want string) {
	c.t.Helper()
	if want == notFound && strings.HasPrefix(r.err, "Error: No such ") { // the client of 20.10 replaces the server's text
		want = "No such "
	}
	if r.code == 0 || !strings.Contains(r.err+r.out, want) {
		c.t.Errorf("want an error with %q, got %v", want, r)
	}
}

// outside runs a command on the lab's machine outside of the cluster.
func (c *cluster) outside(args ...string) result {
	c.t.Helper()
	return c.run(c.t, "outside", append([]string{"ip", "netns", "exec", c.name + "-client"}, c.resolve(args)...)...)
}

func (c *cluster) resolve(args []string) []string {
	if p := filepath.Join(c.bin, args[0]); isFile(p) {
		return append([]string{p}, args[1:]...)
	}
	return args
}

func (c *cluster) nodes() []lab.NodeInfo {
	c.t.Helper()
	return c.lab().Nodes(c.t)
}

func (c *cluster) address(node string) string {
	c.t.Helper()
	for _, n := range c.nodes() {
		if n.Name == node {
			return n.Address
		}
	}
	c.t.Fatalf("lab %s has no node %s", c.name, node)
	return ""
}

// eventually waits until check returns nil.
func (c *cluster) eventually(what string, check func() error) {
	c.t.Helper()
	c.within(patience, what, check)
}

func (c *cluster) within(limit time.Duration, what string, check func() error) {
	c.t.Helper()
	start := time.Now()
	eventually.Within(limit).Every(slowness.Stretch(200*time.Millisecond)).NoError(c.t, what, check)
	c.t.Logf("%s after %.1fs", what, time.Since(start).Seconds())
}

// running waits until a service has n running tasks according to a node.
func (c *cluster) running(node, service string, n int) {
	c.t.Helper()
	defer func() {
		if c.t.Failed() {
			c.t.Log(c.docker(node, "service", "ps", "--no-trunc", service))
		}
	}()
	c.eventually(fmt.Sprintf("%s has %d running tasks", service, n), func() error {
		if got := len(c.tasks(node, service)); got != n {
			return fmt.Errorf("%d tasks of %s run", got, service)
		}
		return nil
	})
}

// task is a running task.
type task struct{ ID, Name, Node string }

// tasks returns the running tasks of a service, or none if the node does not answer. It is called so often that it uses the API
// and not a program.
func (c *cluster) tasks(node, service string) []task {
	c.t.Helper()
	list, err := callAPI(c, node, func(ctx context.Context, api *client.Client) (client.TaskListResult, error) {
		return api.TaskList(ctx, client.TaskListOptions{Filters: client.Filters{}.Add("service", service).Add("desired-state", "running")})
	})
	if err != nil {
		return nil
	}
	nodes, err := callAPI(c, node, listNodes)
	if err != nil {
		return nil
	}
	hosts := map[string]string{}
	for _, n := range nodes.Items {
		hosts[n.ID] = n.Description.Hostname
	}
	var out []task
	for _, tk := range list.Items {
		if tk.Status.State != swarm.TaskStateRunning {
			continue
		}
		instance := tk.NodeID // of a global service
		if tk.Slot != 0 {
			instance = strconv.Itoa(tk.Slot)
		}
		out = append(out, task{ID: tk.ID, Name: service + "." + instance, Node: hosts[tk.NodeID]})
	}
	slices.SortFunc(out, func(a, b task) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// readyNodes returns an error unless a manager lists n ready nodes.
func readyNodes(c *cluster, node string, n int) error {
	nodes, err := callAPI(c, node, listNodes)
	if err != nil {
		return err
	}
	states := map[swarm.NodeState][]string{}
	for _, item := range nodes.Items {
		states[item.Status.State] = append(states[item.Status.State], item.Description.Hostname)
	}
	if len(states[swarm.NodeStateReady]) != n {
		return fmt.Errorf("the nodes are %v, want %d ready ones", states, n)
	}
	return nil
}

// inLongRun returns all in the long run, and otherwise few.
func inLongRun[T any](all, few T) T {
	if long.Run() {
		return all
	}
	return few
}
