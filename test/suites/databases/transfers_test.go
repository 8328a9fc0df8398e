package databases

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/long"
)

var everyCutFlag = flag.Bool("apps.every-cut", false, "cut the power of each party in each phase of each transfer, instead of once in each transfer")

// cut is a power cut of one party, when a transfer of the primary's volume has reached a phase.
type cut struct{ transfer, victim, phase string }

// cuts returns all cuts, or one for each transfer.
func cuts(rng *rand.Rand, all bool) (out []cut) {
	for _, transfer := range []string{"move", "drain", "restore"} {
		var of []cut
		for _, phase := range []string{"copying", "holding", "starting"} {
			for _, victim := range []string{"source", "target", "leader"} {
				of = append(of, cut{transfer, victim, phase})
			}
		}
		if !all {
			of = []cut{pick(rng, of)}
		}
		out = append(out, of...)
	}
	if all {
		out = append(out, cut{"backup", "source", "copying"}, cut{"backup", "leader", "copying"})
	}
	rng.Shuffle(len(out), func(a, b int) { out[a], out[b] = out[b], out[a] })
	return out
}

// transfers is a drill with PostgreSQL's primary alone.
type transfers struct {
	*drill
	// undone has the keys that restores have rightly taken back.
	undone []string
}

func TestTransfers(t *testing.T) {
	long.Only(t)
	seed := chooseSeed(t)
	t.Logf("to repeat these cuts: -apps.seed=%d", seed)
	rng := rand.New(rand.NewPCG(seed, seed))
	d := &transfers{drill: newDrill(t, primary)}
	defer func() {
		if t.Failed() {
			d.dump()
		}
	}()
	d.meshctl("volume", "target", "set", t.TempDir())
	d.install(filepath.Join("testdata", "alone.yaml"))
	d.check()
	// The cluster's state is older than all moves and most backups, as it would be in a real disaster.
	state := filepath.Join(t.TempDir(), "cluster.backup")
	d.meshctl("swarm", "backup", "--unencrypted", state)

	for _, c := range cuts(rng, *everyCutFlag) {
		t.Logf("%s %s with a power cut of the %s while %s", time.Now().UTC().Format(time.TimeOnly), c.transfer, c.victim, c.phase)
		from := d.home()
		to := pick(rng, slices.DeleteFunc(slices.Clone(nodes), func(n string) bool { return n == from }))
		map[string]func(c cut, from, to string){"move": d.move, "drain": d.drain, "restore": d.restore, "backup": d.backUp}[c.transfer](c, from, to)
		d.check()
	}
	d.loseAllMachines(state)
}

func (d *transfers) move(c cut, from, to string) {
	command := []string{"volume", "move", primary.name, "--to", to}
	if op := d.interrupt(c, append(command, "--detach")...); op.Failed() {
		d.wantHome(from)
		d.meshctl(command...)
	}
	d.wantHome(to)
}

// drain expects that the cluster repeats a failed move by itself.
func (d *transfers) drain(c cut, from, _ string) {
	d.interrupt(c, "node", "drain", from)
	d.meshctl("node", "drain", "--wait", from)
	if d.home() == from {
		d.t.Fatalf("the drain of %s has ended, but the primary runs there", from)
	}
	d.operate("node", "update", "--availability", "active", from)
}

func (d *transfers) backUp(c cut, from, _ string) {
	d.interrupt(c, "volume", "backup", "--detach", primary.name)
	d.wantHome(from)
	d.meshctl("volume", "check", primary.name)
}

// restore checks that the database goes back to its backup, and that the later writes are in the copy that was set aside.
func (d *transfers) restore(c cut, from, to string) {
	backedUp := d.keysToKeep()
	d.meshctl("volume", "backup", primary.name)
	marker := fmt.Sprint("after-backup-", len(d.undone))
	d.query("INSERT INTO writes VALUES ('" + marker + "')")

	command := []string{"volume", "restore", primary.name, "--to", to, "--yes"}
	op := d.interrupt(c, append(command, "--detach")...)
	if op.Failed() {
		d.wantHome(from)
		d.wantKeys(append(d.keysToKeep(), marker))
		d.meshctl(command...)
	}
	d.wantHome(to)
	d.wantKeys(backedUp)
	undone := missing(append(d.keysToKeep(), marker), d.query("SELECT key FROM writes"))
	if !slices.Contains(undone, marker) {
		d.t.Fatal("the restored database has a key that was written after the backup")
	}
	if lost := missing(undone, d.keysSetAside(from)); len(lost) > 0 {
		d.t.Fatalf("the keys %v are neither in the database nor in the copy that was set aside", lost)
	}
	d.undone = append(d.undone, undone...)
}

// keysSetAside starts PostgreSQL on the copy that the newest operation has kept on a node, and returns its keys.
func (d *transfers) keysSetAside(node string) (keys []string) {
	const script = `cd /var/lib/postgresql/cluster && rm -f postmaster.pid && pg_ctl start --silent --pgdata . >&2 && "$@"`
	d.require("the former data is set aside", func(ctx context.Context) error {
		op, err := d.newestOperation(ctx, node)
		for _, kept := range op.Kept {
			if kept.Hostname == node {
				run := []string{"run", "--rm", "--network", "none", "--user", "postgres", "--volume", kept.Name + ":/var/lib/postgresql", "--entrypoint", "sh"}
				out, err := docker(ctx, d.nodes[node].Engine, slices.Concat(run, []string{databasesImage, "-c", script, "sh"}, primary.listKeys)...)
				keys = strings.Fields(out)
				return err
			}
		}
		return errors.Join(err, fmt.Errorf("the operation has kept nothing on %s: %+v", node, op))
	})
	return keys
}

// check waits until the cluster is at rest and the database accepts writes, and checks the data.
func (d *transfers) check() {
	d.require("all nodes are ready", d.nodesReady)
	d.require("all services run", d.converged)
	d.awaitEnd()
	d.awaitWrites(d.stacks())
	d.wantKeys(d.keysToKeep())
	d.must(d.checkVolumes())
	d.t.Logf("the database has %d acknowledged writes; restores have set aside %d", len(d.keysToKeep()), len(d.undone))
}

func (d *transfers) keysToKeep() []string { return missing(d.acknowledged()[primary.stack], d.undone) }

func (d *transfers) wantKeys(keys []string) {
	d.t.Helper()
	d.require("the database has all acknowledged keys", d.keysPresent(map[string][]string{primary.stack: keys}))
}

// query runs a statement in the primary, and returns the words of its result.
func (d *transfers) query(statement string) []string {
	out, err := d.server().exec(d.t.Context(), append(psql, statement)...)
	d.must(err)
	return strings.Fields(out)
}

// server waits until the primary has exactly one container, which accepts connections.
func (d *transfers) server() (c container) {
	d.require("the primary runs", func(ctx context.Context) error {
		running, err := d.containers(ctx, primary.name)
		if len(running) != 1 {
			return errors.Join(err, fmt.Errorf("it has %d containers", len(running)))
		}
		c = running[0]
		_, err = c.exec(ctx, "pg_isready")
		return err
	})
	return c
}

func (d *transfers) home() string { return d.server().node.Name }

func (d *transfers) wantHome(node string) {
	d.t.Helper()
	if home := d.home(); home != node {
		d.t.Fatalf("the primary runs on %s, want %s", home, node)
	}
}
