package databases

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

// mountingEngine starts an engine. If its node has a disk, it first mounts that on the data directory. The mount ends with the node's namespace.
const mountingEngine = `#!/bin/sh -e
disk=$(dirname "$0")/$(uname -n)
for arg; do
	if [ "$previous" = --data-root ] && [ -e "$disk" ]; then
		mkdir -p "$arg"
		mount -o loop "$disk" "$arg"
	fi
	previous=$arg
done
exec %q "$@"
`

// prepareDisks gives each worker of the next lab a small disk for its engine.
func (o *operator) prepareDisks() {
	engine, err := exec.LookPath(lab.Engine)
	o.must(err)
	o.disks = o.t.TempDir()
	o.must(os.WriteFile(filepath.Join(o.disks, lab.Engine), fmt.Appendf(nil, mountingEngine, engine), 0o755))
	o.t.Setenv("PATH", o.disks+":"+os.Getenv("PATH"))
	for _, node := range workers {
		o.newDisk(node)
	}
}

func (o *operator) newDisk(node string) {
	disk := filepath.Join(o.disks, node)
	o.must(os.RemoveAll(disk))
	if out, err := exec.CommandContext(o.t.Context(), "mkfs.ext4", "-q", "-m0", disk, "3G").CombinedOutput(); err != nil {
		o.t.Fatalf("mkfs.ext4: %v: %s", err, out)
	}
}

// shell runs a script with one argument on a node, and returns its output.
func (o *operator) shell(node, script, arg string) string {
	o.t.Helper()
	out, err := o.lab.CombinedOutput(node, exec.CommandContext(o.t.Context(), "sh", "-ec", script, "sh", arg))
	if err != nil {
		o.t.Fatalf("%s on %s: %v: %s", script, node, err, out)
	}
	return out
}

// dataRoot returns the data directory of a node's engine.
func (o *operator) dataRoot(node string) string {
	return filepath.Join("/var/lib/meshd-lab", o.lab.Name(), node, "docker")
}

func (o *operator) volumeDir(node string, db *database) string {
	return filepath.Join(o.dataRoot(node), "volumes", db.volume())
}

// residents returns the databases whose data is on a node.
func (o *operator) residents(node string) []*database {
	return slices.DeleteFunc(slices.Clone(o.databases), func(db *database) bool { return db.home != node })
}

// powerCycle cuts the power of a node, calls whileOff, and starts it again. The image may have been on a disk that is gone.
func (o *operator) powerCycle(node string, whileOff func()) {
	o.must(o.lab.Kill(o.t.Context(), node))
	whileOff()
	o.must(o.lab.Start(o.t.Context(), node))
	if _, err := o.nodes[node].engine.ImageInspect(o.t.Context(), sqlImage); err != nil {
		_, err = docker(o.t.Context(), o.nodes[node].Engine, "load", "--input", filepath.Join(root, "build", sqlArchive))
		o.must(err)
	}
}

func (o *operator) cutPower(db *database) {
	defer o.keepWriting(db)()
	time.Sleep(seconds(o.rng, 1, 3))
	o.powerCycle(db.home, func() {})
}

// runExporter mounts the volume of a database in a global service, for which the engine creates it if it is missing.
func (o *operator) runExporter(db *database) (remove func()) {
	return o.runBeside(db, "--mode", "global", "--mount", "readonly,target=/data,source="+db.volume())
}

// reinstall wipes the node of a database, and lets it join with its old hostname.
func (o *operator) reinstall(db *database) {
	defer o.runExporter(db)()
	node := db.home
	o.powerCycle(node, func() {
		o.newDisk(node)
		for _, dir := range []string{"docker", "containerd", "meshd"} {
			o.must(os.RemoveAll(filepath.Join(o.dataRoot(node), "..", dir)))
		}
		o.operate("node", "rm", "--force", node)
	})
	token := strings.TrimSpace(o.meshctl("swarm", "join-token", "--quiet", "worker"))
	_, err := docker(o.t.Context(), o.nodes[node].Socket, "swarm", "join", "--token", token, o.nodes[nodes[0]].Address)
	o.must(err)
	o.require("the exporter creates the volume", func(ctx context.Context) error {
		_, err := o.nodes[node].engine.VolumeInspect(ctx, db.volume(), client.VolumeInspectOptions{})
		return err
	})
	for _, db := range o.residents(node) {
		o.bringBack(db)
	}
}

// unmount boots the node of a database without its disk, and then with it. That must lose nothing.
func (o *operator) unmount(db *database) {
	defer o.runExporter(db)()
	disk := filepath.Join(o.disks, db.home)
	o.powerCycle(db.home, func() { o.must(os.Rename(disk, disk+".away")) })
	for _, db := range o.residents(db.home) {
		o.waiting(db, "is missing") // at first, the node may count as down
		o.wantWaiting(db)
	}
	o.powerCycle(db.home, func() { o.must(os.Rename(disk+".away", disk)) })
}

// fillDisk lets a database crash while its disk is full, and then makes room.
func (o *operator) fillDisk(db *database) {
	const fill = `cd "$1"
		findmnt --noheadings --output SOURCE --mountpoint "$1" | grep -q '^/dev/loop[0-9]*$' # never the disk of this machine
		fallocate --length 3G filler || true
		for pass in 1 2; do sync -f .; head -c 64M /dev/zero >>filler || true; done`
	c := o.servers(db, 1)[0]
	state, err := c.node.engine.ContainerInspect(o.t.Context(), c.id, client.ContainerInspectOptions{})
	o.must(err)
	defer o.keepWriting(db)()
	if out := o.shell(db.home, fill, o.dataRoot(db.home)); !strings.Contains(out, "head: ") {
		o.t.Fatalf("the disk is not full: %s", out)
	}
	o.shell(db.home, `kill -KILL "$1" || true`, fmt.Sprint(state.Container.State.Pid))
	time.Sleep(seconds(o.rng, 5, 20))
	o.shell(db.home, `rm "$1/filler"`, o.dataRoot(db.home))
}
