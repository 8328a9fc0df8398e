package swarmimport

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/cmd/meshctl/lab/slowness"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/labtest"
	"github.com/meshd/meshd/test/support/long"
	"github.com/meshd/meshd/test/support/need"
)

// patience is the timeout of each wait.
var patience = slowness.Stretch(90 * time.Second)

func TestMain(m *testing.M) { os.Exit(labtest.Run(m)) }

// bed is a lab with two swarms on the same engines: the Docker swarm, which is called the old one, and meshd's.
type bed struct {
	t         *testing.T
	lab       *labtest.Lab
	bin       string // directory of the built programs
	old, here *client.Client
	// secrets are the values of the old swarm's secrets by name.
	secrets map[string]string
	// original is what the old swarm had before the first import.
	original inventory
}

// sub returns the bed for a subtest.
func (b *bed) sub(t *testing.T) *bed {
	c := *b
	c.t = t
	return &c
}

// newBed starts the engines with a Docker swarm, and loads the images into them. The lab is removed at the end of the test.
func newBed(t *testing.T, name string, nodes int, images ...string) *bed {
	t.Helper()
	long.Only(t)
	need.Lab(t)
	b := &bed{t: t, bin: need.Path("bin"), secrets: map[string]string{}}
	o := lab.Options{
		Name: labname.Of(name), Nodes: nodes, Managers: 1, EngineSwarm: true, Meshd: filepath.Join(b.bin, lab.Meshd), Progress: os.Stderr,
	}
	b.lab = labtest.Start(t, o, func() { b.showLogs(o.Name) })
	b.lab.LoadBuilt(t, images...)
	b.old, b.here = b.lab.EngineAPI(t, "node1"), b.lab.MeshdAPI(t, "node1")
	return b
}

// showLogs logs the tasks of both swarms and the warnings of all daemons of meshd, since the files are removed.
func (b *bed) showLogs(name string) {
	for _, api := range []*client.Client{b.old, b.here} {
		if api == nil {
			continue
		}
		tasks, err := api.TaskList(context.Background(), client.TaskListOptions{})
		b.t.Logf("%s: %d tasks, %v", api.DaemonHost(), len(tasks.Items), err)
		for _, t := range tasks.Items {
			b.t.Logf("%s %s: %s, wanted %s: %s", t.ID, t.Spec.ContainerSpec.Image, t.Status.State, t.DesiredState, t.Status.Err)
		}
	}
	labtest.LogWarnings(b.t, name, math.MaxInt)
}

// run executes a program, and returns its output.
func (b *bed) run(args ...string) (string, error) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.t.Context(), 4*patience)
	defer cancel()
	out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(out))
	}
	return string(out), err
}

// docker runs the official client against one of the two swarms.
func (b *bed) docker(api *client.Client, args ...string) string {
	b.t.Helper()
	out, err := b.run(append([]string{"docker", "--host", api.DaemonHost()}, args...)...)
	if err != nil {
		b.t.Fatal(err)
	}
	return out
}

// on returns the command that runs another one on a node.
func (b *bed) on(node string, command ...string) []string {
	return append([]string{filepath.Join(b.bin, "meshctl"), "lab", "exec", "--name", b.lab.Name(), node, "--"}, command...)
}

// importCommand returns the command for `meshctl import` on the first node.
func (b *bed) importCommand(args ...string) []string {
	return b.on("node1", append([]string{filepath.Join(b.bin, "meshctl"), "import"}, args...)...)
}

// imports runs `meshctl import` on the first node, as a user would, and returns its output.
func (b *bed) imports(args ...string) string {
	b.t.Helper()
	out, err := b.run(b.importCommand(args...)...)
	if err != nil {
		b.t.Fatal(err)
	}
	return out
}

// eventually waits until check succeeds.
func (b *bed) eventually(what string, check func() error) {
	b.t.Helper()
	eventually.Within(patience).Every(slowness.Stretch(100*time.Millisecond)).NoError(b.t, what, check)
}

// addresses returns the addresses of the nodes by name.
func (b *bed) addresses() map[string]string {
	b.t.Helper()
	out := map[string]string{}
	for _, n := range b.lab.Nodes(b.t) {
		out[n.Name] = n.Address
	}
	return out
}
