package databases

import (
	"context"
	"fmt"
	"strings"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

// loseAllMachines destroys the lab with its disks, and brings the database back on new machines with the same hostnames. All that is left
// are the target of the volumes' backups, and the file with the cluster's state.
func (d *transfers) loseAllMachines(state string) {
	d.t.Log("all machines are lost")
	backedUp := d.keysToKeep()
	d.meshctl("volume", "backup", primary.name)
	for _, n := range nodes {
		d.must(d.lab.Kill(d.t.Context(), n))
	}
	d.must(lab.Down(d.t.Context(), d.lab.Name(), nil))
	d.undone = missing(d.acknowledged()[primary.stack], backedUp)

	d.up(lab.Options{Name: d.lab.Name(), Bare: true})
	d.meshctl("swarm", "restore", state)
	token := strings.TrimSpace(d.meshctl("swarm", "join-token", "--quiet", "worker"))
	for _, n := range nodes[1:] {
		_, err := docker(d.t.Context(), d.nodes[n].Socket, "swarm", "join", "--token", token, d.nodes[nodes[0]].Address)
		d.must(err)
	}
	d.require("the old nodes are down", func(ctx context.Context) error { // until then, a restore may choose one of them
		states, err := docker(ctx, d.nodes[nodes[0]].Socket, "node", "ls", "--format", "{{.Status}}")
		if err == nil && (strings.Count(states, "Down") != len(nodes) || strings.Count(states, "Ready") != len(nodes)) {
			err = fmt.Errorf("the nodes are %q", states)
		}
		return err
	})
	d.require("the task waits for its data", func(ctx context.Context) error {
		tasks, err := docker(ctx, d.nodes[nodes[0]].Socket, "service", "ps", "--no-trunc", primary.name)
		if err == nil && !strings.Contains(tasks, "meshctl volume restore "+primary.name) {
			err = fmt.Errorf("no task names the command:\n%s", tasks)
		}
		return err
	})
	d.meshctl("volume", "restore", primary.name, "--yes")
	d.awaitWrites(d.stacks())
	d.wantKeys(d.keysToKeep())
	d.must(d.checkVolumes())
	d.meshctl("volume", "backup", primary.name)
	d.meshctl("volume", "check", primary.name)
}
