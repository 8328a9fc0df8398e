package databases

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/cmd/meshctl/lab/slowness"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/labtest"
)

const root = "../../.."

var nodes = []string{"node1", "node2", "node3"}

// patience is the timeout of each wait. It is longer than the stop_grace_period of the stacks.
var patience = slowness.Stretch(150 * time.Second)

// drill is a lab with the databases and their clients.
type drill struct {
	t        *testing.T
	lab      *labtest.Lab
	nodes    map[string]node
	services []service
	images   []string // archives below build
	ledgers  string   // directory in which the clients record acknowledged keys

	shutdowns []shutdown     // the slow shutdowns of this round
	resuming  sync.WaitGroup // goroutines that end them

	// emptyStarts says for each volume when a task found it empty. It reveals a volume that is removed and created again.
	emptyStarts map[string]string
}

type node struct {
	lab.NodeInfo
	meshd, engine *client.Client
}

// newDrill starts a lab of three managers for the stacks in stackDirs.
func newDrill(t *testing.T, services ...service) *drill {
	d := &drill{t: t, services: services, ledgers: t.TempDir(), emptyStarts: map[string]string{}}
	d.start(lab.Options{}, "apps/databases.tar", "apps/client.tar", "sample.tar")
	return d
}

// start starts a lab with the meshd in $MESHD or bin, and removes it at the end of the test.
func (d *drill) start(o lab.Options, images ...string) {
	purpose := cmp.Or(o.Name, strings.ToLower(strings.TrimPrefix(d.t.Name(), "Test")))
	o.Name, d.images, d.nodes = labname.Of("apps-"+purpose), images, map[string]node{}
	labtest.Reserve(d.t, o.Name, nil, nil)
	d.t.Cleanup(d.resuming.Wait) // runs before the lab is checked and removed
	d.up(o)
}

// up starts the machines, and loads the images into their engines.
func (d *drill) up(o lab.Options) {
	o.Nodes, o.Meshd = len(nodes), cmp.Or(o.Meshd, os.Getenv("MESHD"), root+"/bin/meshd")
	d.lab = labtest.Up(d.t, o)
	d.connect()
	d.lab.LoadBuilt(d.t, d.images...)
}

// connect makes clients for all machines.
func (d *drill) connect() {
	for _, n := range d.lab.Nodes(d.t) {
		d.nodes[n.Name] = node{NodeInfo: n, meshd: d.lab.MeshdAPI(d.t, n.Name), engine: d.lab.EngineAPI(d.t, n.Name)}
	}
}

func (d *drill) must(err error) {
	d.t.Helper()
	labtest.Must(d.t, err)
}

// eventually reports whether check returns nil within patience. Otherwise the test fails. A test that has already failed checks only once.
func (d *drill) eventually(what string, check func(context.Context) error) bool {
	d.t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(500 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(d.t.Context(), patience)
		err := check(ctx)
		cancel()
		if err == nil {
			return true
		}
		if time.Now().After(deadline) || d.t.Failed() {
			d.t.Errorf("gave up waiting until %s: %v", what, err)
			return false
		}
	}
}

// require is like eventually, but ends the test if it fails.
func (d *drill) require(what string, check func(context.Context) error) {
	d.t.Helper()
	if !d.eventually(what, check) {
		d.t.FailNow()
	}
}

// meshctl runs a command that has to succeed at the first attempt, and returns its output.
func (d *drill) meshctl(args ...string) string {
	d.t.Helper()
	out, err := d.try(args...)
	d.must(err)
	return out
}

// try runs a command of the meshctl in $MESHCTL or bin, and returns its output.
func (d *drill) try(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(d.t.Context(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, meshctlProgram(), append([]string{"--host", "unix://" + d.nodes[nodes[0]].Socket}, args...)...)
	cmd.Env = append(os.Environ(), stackVariables...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("meshctl %s: %w:\n%s", strings.Join(args, " "), err, out)
	}
	return string(out), err
}

func meshctlProgram() string { return cmp.Or(os.Getenv("MESHCTL"), root+"/bin/meshctl") }

// docker runs the official client against a socket and returns its output.
func docker(ctx context.Context, socket string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "docker", args...)
	cmd.Env = append(append(os.Environ(), stackVariables...), "DOCKER_HOST=unix://"+socket)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("docker %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(stderr.Bytes()))
	}
	return string(out), err
}

// operate runs a command of an operator. It retries, because a command may fail while the managers elect a leader, or conflict with an update in progress.
func (d *drill) operate(args ...string) {
	d.t.Helper()
	retried := false
	d.require("the command succeeds", func(ctx context.Context) error {
		_, err := docker(ctx, d.nodes[nodes[0]].Socket, args...)
		if err != nil && !retried {
			d.t.Log("retrying:", err)
			retried = true
		}
		return err
	})
}

// container is a running container of a service.
type container struct {
	node     node
	id, name string
}

// containers asks the engines for the running containers of a service.
func (d *drill) containers(ctx context.Context, service string) (all []container, err error) {
	for _, name := range nodes {
		n := d.nodes[name]
		list, err := n.engine.ContainerList(ctx, client.ContainerListOptions{Filters: client.Filters{}.Add("label", "com.docker.swarm.service.name="+service)})
		if err != nil {
			return nil, err
		}
		for _, c := range list.Items {
			all = append(all, container{n, c.ID, c.Labels["com.docker.swarm.task.name"] + " on " + name})
		}
	}
	return all, nil
}

func (c container) exec(ctx context.Context, command ...string) (string, error) {
	return docker(ctx, c.node.Engine, append([]string{"exec", c.id}, command...)...)
}

// dump logs the tasks, and the end of the logs of all containers and nodes.
func (d *drill) dump() {
	ctx, cancel := context.WithTimeout(d.t.Context(), patience)
	defer cancel()
	for _, s := range append(d.services, clients) {
		tasks, err := docker(ctx, d.nodes[nodes[0]].Socket, "service", "ps", "--no-trunc", s.name)
		d.t.Logf("tasks of %s (error: %v):\n%s", s.name, err, tasks)
		running, _ := d.containers(ctx, s.name)
		for _, c := range running {
			out, _ := exec.CommandContext(ctx, "docker", "--host", "unix://"+c.node.Engine, "logs", "--tail", "25", c.id).CombinedOutput()
			d.t.Logf("log of %s:\n%s", c.name, out)
		}
	}
	for _, name := range nodes {
		lines, err := d.lab.Said(name, time.Time{})
		d.t.Logf("log of %s (error: %v):\n%s", name, err, strings.Join(lines[max(0, len(lines)-200):], ""))
	}
}
