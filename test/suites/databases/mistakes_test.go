package databases

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/client"
	"github.com/moby/moby/client/pkg/versions"
)

// scale runs a second replica for a while, which gets a copy of its own. The node with the data is busy, so the scheduler would rather keep the other task.
func (o *operator) scale(db *database) {
	defer o.runBeside(db, "--replicas", "2")()
	counts := pick(o.rng, [][]int{{0, 2, 1}, {2, 1}, {2, 0, 1}})
	o.t.Log("replicas:", counts)
	for _, n := range counts {
		for _, c := range o.scaleTo(db, n) {
			if n > 1 && c.node.Name != db.home {
				o.allowEmpty(db, c)
			}
		}
	}
}

func (o *operator) scaleTo(db *database, n int) []container {
	o.meshctl("service", "scale", "--detach", fmt.Sprint(db.service(), "=", n))
	return o.servers(db, n)
}

// runBeside creates an idle service on the node of a database.
func (o *operator) runBeside(db *database, flags ...string) (remove func()) {
	create := []string{"service", "create", "--detach", "--no-resolve-image", "--init", "--name", "beside", "--constraint", "node.hostname==" + db.home}
	o.meshctl(slices.Concat(create, flags, []string{"--entrypoint", "sleep", sqlImage, "infinity"})...)
	return func() { o.meshctl("service", "rm", "beside") }
}

// rename deploys the service under another name, without --prune. The deploy or the new task has to name the way out.
func (o *operator) rename(db *database, run func(...string) (string, error)) {
	former := db.service()
	db.serviceKey = map[string]string{"db": "server", "server": "db"}[db.serviceKey]
	deploy := o.deployCommand(db.stackFile)
	if _, err := run(deploy...); err != nil {
		if !strings.Contains(err.Error(), "--prune") {
			o.t.Fatalf("the refusal does not name --prune: %v", err)
		}
		_, err = run(append(deploy, "--prune")...)
		o.must(err)
		return
	}
	if o.waiting(db, "service rm "+former) == "" {
		o.t.Fatalf("%s runs beside %s", db.service(), former)
	}
	o.meshctl("service", "rm", former)
}

// rollBackMount deploys a mistyped volume, and takes that back.
func (o *operator) rollBackMount(db *database) {
	mistyped := db.stackFile
	mistyped.volumeKey = fmt.Sprint("typo", o.rng.Uint32()) // a task would wait for an earlier one, whose node may be gone
	o.rollBack(db, mistyped, func() { o.servers(db, 1) })
}

// rollBackRetention takes back the label that kept all backups.
func (o *operator) rollBackRetention(db *database) {
	generous := db.stackFile
	generous.labels = backupLabels("all")
	o.rollBack(db, generous, func() { o.fillRetention(db) })
	all := o.backups(db)
	o.check(db)
	o.backUp(db)
	o.wantBackups(db, all...)
	o.meshctl("volume", "accept", "--retention", "--yes", db.volume()) // or no later step could lose a backup
}

// rollBack deploys a changed file, calls meanwhile, and rolls the stack or the service back.
func (o *operator) rollBack(db *database, changed stackFile, meanwhile func()) {
	o.deploy(db.stackFile) // docker and service rollback leave no revision of the stack
	o.deploy(changed)
	meanwhile()
	o.meshctl(pick(o.rng, [][]string{{"stack", "rollback", "--detach", db.stack}, {"service", "rollback", "--detach", db.service()}})...)
}

func (o *operator) redeploy(db *database) {
	defer o.keepWriting(db)()
	o.meshctl("stack", "rm", db.stack)
	o.deploy(db.stackFile)
}

func (o *operator) dropLabels(db *database) {
	bare := db.stackFile
	bare.labels = ""
	o.deploy(bare)
	o.replaceTasks(db.service())
	o.check(db)
	o.backUp(db)
	o.deploy(db.stackFile)
	_, _ = o.try("volume", "accept", "--retention", "--yes", db.volume()) // without labels, all backups were kept
}

func (o *operator) move(db *database) {
	defer o.keepWriting(db)()
	to := workers[1-slices.Index(workers, db.home)]
	o.transfer("move", db, "--to", to)
	if c := o.servers(db, 1)[0]; c.node.Name != to {
		o.t.Fatalf("after the move to %s, the task is %s", to, c.name)
	}
}

// empty deletes the files in a volume. meshd can tell that only by the size of the next backup.
func (o *operator) empty(db *database) {
	dir := o.volumeDir(db.home, db)
	o.shell(db.home, `head -c 150M /dev/zero >"$1/_data/ballast"`, dir) // an empty MariaDB has 30 MB
	o.backUp(db)
	o.scaleTo(db, 0)
	o.shell(db.home, `find "$1/_data" -mindepth 1 -delete`, dir)
	o.allowEmpty(db, o.scaleTo(db, 1)[0])
	o.fillRetention(db)
	o.wantProblem(db)
	db.rows = slices.Clone(db.backedUp)
	if out, err := o.try("volume", "restore", "--yes", db.volume()); err != nil {
		if !strings.Contains(out, "--id") {
			o.t.Fatalf("the refusal does not name --id: %v", err)
		}
		o.restore(db, "--id", db.backup)
	}
}

func (o *operator) pruneThroughMeshd(db *database) {
	o.takeDown(db)
	for _, node := range workers {
		kept := o.keptCopies(node)
		if node == db.home {
			kept = append(kept, db.volume())
		}
		o.must(prune(o.t.Context(), o.nodes[node].meshd))
		if lost := missing(kept, o.volumes(node)); len(lost) > 0 {
			o.t.Fatalf("the prune on %s has removed %v", node, lost)
		}
	}
	o.deploy(db.stackFile)
}

func (o *operator) pruneAtEngine(db *database) {
	o.takeDown(db)
	o.require("a prune finds the volume unused", func(ctx context.Context) error {
		err := prune(ctx, o.nodes[db.home].engine)
		o.checkWitness(db)
		if o.shell(db.home, `find "$1/_data" -name starts 2>/dev/null || true`, o.volumeDir(db.home, db)) != "" {
			return errors.Join(err, errors.New("it still has its files"))
		}
		return err
	})
	o.deploy(db.stackFile)
	o.bringBack(db)
}

// takeDown leaves the volume of a database without a running container until the next deploy.
func (o *operator) takeDown(db *database) {
	command := pick(o.rng, [][]string{
		{"service", "scale", "--detach", db.service() + "=0"},
		{"service", "update", "--detach", "--no-resolve-image", "--args", "false", db.service()}, // a restart loop
		{"stack", "rm", db.stack},
	})
	o.t.Log(command)
	o.meshctl(command...)
	o.require(db.service()+" stops", func(ctx context.Context) error {
		running, err := o.containers(ctx, db.service())
		if len(running) > 0 {
			return fmt.Errorf("%s runs", running[0].name)
		}
		return err
	})
}

// prune removes stopped containers and all unused volumes. Before API 1.42, that needs no filter.
func prune(ctx context.Context, api *client.Client) error {
	if _, err := api.ContainerPrune(ctx, client.ContainerPruneOptions{}); err != nil {
		return err
	}
	_, err := api.VolumePrune(ctx, client.VolumePruneOptions{All: !versions.LessThan(api.ClientVersion(), "1.42")})
	return err
}

func (o *operator) volumes(node string) []string {
	out, err := docker(o.t.Context(), o.nodes[node].Engine, "volume", "ls", "--quiet")
	o.must(err)
	return strings.Fields(out)
}

// keptCopies returns the volumes that moves and restores have set aside on a node.
func (o *operator) keptCopies(node string) []string {
	return slices.DeleteFunc(o.volumes(node), func(name string) bool { return !strings.Contains(name, ".") })
}

// removeKeptCopies makes room on the small disks.
func (o *operator) removeKeptCopies() {
	for _, node := range workers {
		for _, name := range o.keptCopies(node) {
			_, err := docker(o.t.Context(), o.nodes[node].Socket, "volume", "rm", name)
			o.must(err)
		}
	}
}
