// Package labtest runs a lab (cmd/meshctl/lab) for the duration of a test:
//
//	func TestMain(m *testing.M) { os.Exit(labtest.Run(m)) }
//
//	func TestPorts(t *testing.T) {
//		need.Lab(t)
//		l := labtest.Start(t, lab.Options{Name: labname.Of("ports"), Meshd: need.Path("bin/meshd")}, nil)
//		l.LoadBuilt(t, "sample.tar")
//		api := l.MeshdAPI(t, "node1")
//	}
//
// Functions that take a testing.TB end that test on an error. Subtests that share a lab pass their own.
package labtest

import (
	"context"
	"io"
	"os/exec"
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/test/support/labname"
	"github.com/meshd/meshd/test/support/need"
	"github.com/meshd/meshd/test/support/repairs"
)

// Run is m.Run for tests that start labs. A lab executes the test binary again as the init of each node.
func Run(m *testing.M) int {
	if code, ran := lab.Reexec(); ran {
		return code
	}
	return m.Run()
}

// Must ends the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Lab is a running lab.
type Lab struct{ *lab.Lab }

// Start calls Reserve and then Up.
func Start(t testing.TB, o lab.Options, onFailure func()) *Lab {
	t.Helper()
	Reserve(t, o.Name, o.Progress, onFailure)
	return Up(t, o)
}

// Reserve removes what earlier runs have left of a lab, whose name must come from labname.Of. At the end of the test, it runs the checks
// of CheckAtEnd, and then removes the lab. progress may be nil.
func Reserve(t testing.TB, name string, progress io.Writer, onFailure func()) {
	t.Helper()
	Must(t, labname.Clear(t.Context(), name))
	t.Cleanup(func() { Must(t, lab.Down(context.Background(), name, progress)) })
	CheckAtEnd(t, name, onFailure)
}

// CheckAtEnd looks for unexpected repairs at the end of the test. If the test has failed, it then calls onFailure, which may be nil.
func CheckAtEnd(t testing.TB, name string, onFailure func()) {
	t.Cleanup(func() {
		repairs.Check(t, name)
		if t.Failed() && onFailure != nil {
			onFailure()
		}
	})
}

// Up creates a lab whose name is reserved.
func Up(t testing.TB, o lab.Options) *Lab {
	t.Helper()
	l, err := lab.Up(t.Context(), o)
	Must(t, err)
	return &Lab{l}
}

// LoadBuilt loads image archives below build, such as sample.tar, into all running engines.
func (l *Lab) LoadBuilt(t testing.TB, archives ...string) {
	t.Helper()
	for _, archive := range archives {
		if err := l.Load(t.Context(), need.Path("build/"+archive)); err != nil {
			t.Fatalf("%v; run make tools", err)
		}
	}
}

// Nodes returns the current state of all nodes, in order.
func (l *Lab) Nodes(t testing.TB) []lab.NodeInfo {
	t.Helper()
	nodes, err := l.Ls(t.Context())
	Must(t, err)
	return nodes
}

// MeshdAPI returns a new client for a node's meshd.
func (l *Lab) MeshdAPI(t testing.TB, node string) *client.Client {
	t.Helper()
	api, err := l.MeshdClient(node)
	Must(t, err)
	return api
}

// EngineAPI returns a new client for a node's Docker Engine.
func (l *Lab) EngineAPI(t testing.TB, node string) *client.Client {
	t.Helper()
	api, err := l.EngineClient(node)
	Must(t, err)
	return api
}

// Output runs a command on a node or on lab.Client, and returns what it prints, also after an error.
func (l *Lab) Output(machine string, cmd *exec.Cmd) (stdout, stderr string, err error) {
	var out, errs strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &errs
	err = l.Exec(machine, cmd)
	return out.String(), errs.String(), err
}

// CombinedOutput is like Output, but merges the two streams.
func (l *Lab) CombinedOutput(machine string, cmd *exec.Cmd) (string, error) {
	var out strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &out
	err := l.Exec(machine, cmd)
	return out.String(), err
}
