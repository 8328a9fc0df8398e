package swarmimport

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

// TestVoting moves the app of examples/voting with real databases. Votes count after the import, and still do when the old swarm has ended.
func TestVoting(t *testing.T) {
	b := newBed(t, "migration-voting", 2, "sample.tar")
	b.furnish()
	b.loadVoting()
	b.deploy(stack{voting, "../../../examples/voting/stack.yaml"})
	if err := b.lab.AddMeshd(t.Context()); err != nil {
		t.Fatal(err)
	}
	b.eventually("the app runs in the old swarm", func() error { return b.settled(b.old, "") })
	b.original = b.inventory(b.old)
	b.imports("--yes")
	b.movedAll()
	b.vote("node2", "a=1 b=0")
	b.imports("--yes", "--finish")
	b.leaveOld()
	b.vote("node1", "a=2 b=0")
}

// loadVoting loads the images of the voting app. The databases are large, and run on one node only.
func (b *bed) loadVoting() {
	b.t.Helper()
	b.lab.LoadBuilt(b.t, "voting/app.tar")
	b.docker(b.old, "load", "--quiet", "--input", "../../../build/voting/databases.tar")
}

// vote votes through a node, and waits for the result.
func (b *bed) vote(node, want string) {
	b.t.Helper()
	get := func(args ...string) (string, error) {
		return b.run(append([]string{"ip", "netns", "exec", b.lab.Name() + "-" + lab.Client, "curl", "-sS", "--fail-with-body"}, args...)...)
	}
	address := b.addresses()[node]
	b.eventually("the vote is accepted", func() error {
		_, err := get("--data", "vote=a", fmt.Sprintf("http://%s:5000", address))
		return err
	})
	b.eventually("the result is "+want, func() error {
		got, err := get(fmt.Sprintf("http://%s:5001", address))
		if got = strings.TrimSpace(got); err == nil && got != want {
			err = fmt.Errorf("it is %s", got)
		}
		return err
	})
}
