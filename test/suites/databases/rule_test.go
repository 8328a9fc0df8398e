package databases

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
)

// check waits until a database runs, checks its rows, its starts and its backup, and writes another row.
func (o *operator) check(db *database) {
	o.t.Helper()
	c := o.servers(db, 1)[0]
	rows := o.ask(c, "sql", db.stack, "SELECT id FROM writes")
	if lost := missing(db.rows, strings.Fields(rows)); len(lost) > 0 {
		o.t.Fatalf("%s lacks %d of %d acknowledged rows: %v", c.name, len(lost), len(db.rows), lost)
	}
	o.checkWitness(db)
	if db.backup != "" {
		o.wantBackups(db, db.backup)
	}
	db.home = c.node.Name
	o.write(db, c)
}

// checkWitness reads what witness.sh has recorded in all copies of a volume.
func (o *operator) checkWitness(db *database) {
	o.t.Helper()
	for _, node := range workers {
		for line := range strings.Lines(o.shell(node, `cat "$1"*/_data/starts 2>/dev/null || true`, o.volumeDir(node, db))) {
			switch state, at, _ := strings.Cut(strings.TrimSpace(line), " "); {
			case state == "shared":
				o.t.Fatalf("two containers shared the volume %s on %s at %s", db.volume(), node, at)
			case state == "empty" && !slices.Contains(db.emptyStarts, line):
				o.t.Fatalf("a task started on an empty volume %s on %s at %s", db.volume(), node, at)
			}
		}
	}
}

// startsEmpty waits until a database runs, and accepts that its volume was empty.
func (o *operator) startsEmpty(db *database) { o.allowEmpty(db, o.servers(db, 1)[0]) }

func (o *operator) allowEmpty(db *database, c container) {
	db.emptyStarts = append(db.emptyStarts, o.ask(c, "head", "-n", "1", "/data/starts"))
}

// tasks returns the tasks of a database that have its present spec and are meant to run.
func (o *operator) tasks(ctx context.Context, db *database) ([]swarm.Task, error) {
	api := o.nodes[nodes[0]].meshd
	s, err := api.ServiceInspect(ctx, db.service(), client.ServiceInspectOptions{})
	if err != nil {
		return nil, err
	}
	want := s.Service.Spec.TaskTemplate
	list, err := api.TaskList(ctx, client.TaskListOptions{Filters: client.Filters{}.Add("service", s.Service.ID).Add("desired-state", "ready", "running")})
	return slices.DeleteFunc(list.Items, func(t swarm.Task) bool {
		return t.Spec.ForceUpdate != want.ForceUpdate || !reflect.DeepEqual(t.Spec.ContainerSpec, want.ContainerSpec)
	}), err
}

func (c container) runsOneOf(tasks []swarm.Task) bool {
	return slices.ContainsFunc(tasks, func(t swarm.Task) bool {
		return t.Status.State == swarm.TaskStateRunning && strings.Contains(c.name, t.ID)
	})
}

// waiting returns the error of a database's task as soon as it contains a text, or "" if the database runs instead.
func (o *operator) waiting(db *database, text string) (reason string) {
	o.t.Helper()
	o.require(fmt.Sprintf("%s runs, or says %q", db.service(), text), func(ctx context.Context) error {
		o.checkWitness(db)
		tasks, err := o.tasks(ctx, db)
		if len(tasks) == 1 && strings.Contains(tasks[0].Status.Err, text) {
			reason = tasks[0].Status.Err
			o.t.Logf("%s waits: %s", db.service(), reason)
			return nil
		}
		_, down := o.answering(ctx, db, 1)
		return errors.Join(err, down)
	})
	return reason
}

// wantWaiting checks that a database without its volume waits, names the ways out, and keeps its backup.
func (o *operator) wantWaiting(db *database) {
	o.t.Helper()
	reason := o.waiting(db, "meshctl volume restore "+db.volume())
	o.checkWitness(db)
	if !strings.Contains(reason, "meshctl volume release "+db.volume()) {
		o.t.Fatalf("%s says %q, want it to wait for a restore or a release", db.service(), reason)
	}
	o.wantProblem(db)
	if out, err := o.try("volume", "backup", db.volume()); err == nil {
		o.t.Fatalf("the backup of a missing volume succeeded:\n%s", out)
	}
	o.wantBackups(db, db.backup)
}

// bringBack restores or releases a volume that was destroyed.
func (o *operator) bringBack(db *database) {
	o.wantWaiting(db)
	if o.rng.IntN(2) == 0 {
		o.restore(db)
		return
	}
	o.t.Log("releasing", db.volume())
	o.meshctl("volume", "release", db.volume(), "--yes")
	o.startsEmpty(db)
	o.fillRetention(db)
	o.restore(db, "--id", db.backup)
	o.backUp(db)
}

func (o *operator) wantProblem(db *database) {
	o.t.Helper()
	o.require("doctor reports "+db.volume(), func(context.Context) error {
		out, _ := o.try("doctor")
		for line := range strings.Lines(out) {
			if strings.Contains(line, " problem ") && strings.Contains(line, db.volume()) {
				return nil
			}
		}
		return fmt.Errorf("it says:\n%s", out)
	})
}

// backups returns the IDs of a database's backups, the newest first. Those with a node are of a second replica.
func (o *operator) backups(db *database) []string {
	return strings.Fields(o.meshctl("volume", "backups", "--format", "{{if not .Node}}{{.ID}}{{end}}", db.volume()))
}

func (o *operator) wantBackups(db *database, ids ...string) {
	o.t.Helper()
	if lost := missing(ids, o.backups(db)); len(lost) > 0 {
		o.t.Fatalf("the backups %v of %s are gone", lost, db.volume())
	}
}

// backUp makes a good backup, and writes a row that it lacks.
func (o *operator) backUp(db *database) {
	o.transfer("backup", db)
	db.backup, db.backedUp = o.backups(db)[0], slices.Clone(db.rows)
	o.write(db, o.servers(db, 1)[0])
}

// fillRetention makes enough backups to push out all earlier ones, as the schedule would in time. The last good one has to stay.
func (o *operator) fillRetention(db *database) {
	o.t.Helper()
	for range retained {
		o.transfer("backup", db)
	}
	o.wantBackups(db, db.backup)
}

func (o *operator) restore(db *database, flags ...string) {
	o.transfer("restore", db, append(flags, "--yes")...)
	db.rows = slices.Clone(db.backedUp)
}

// transfer runs a command on a volume. Only a scheduled backup is a reason to try again.
func (o *operator) transfer(verb string, db *database, flags ...string) {
	o.t.Helper()
	o.retryOn("has not ended", func() error {
		_, err := o.try(append([]string{"volume", verb, db.volume()}, flags...)...)
		return err
	})
}

// ask runs a command in a container, which a scheduled backup may have paused.
func (o *operator) ask(c container, command ...string) (out string) {
	o.t.Helper()
	o.retryOn("paused", func() (err error) {
		if out, err = c.exec(o.t.Context(), command...); err != nil {
			err = fmt.Errorf("%w: %s", err, out) // the runtime's errors are on stdout
		}
		return err
	})
	return out
}

// retryOn calls f until it succeeds. An error without the text ends the test.
func (o *operator) retryOn(text string, f func() error) {
	o.t.Helper()
	var err error
	o.require("the backup ends", func(context.Context) error {
		if err = f(); err != nil && strings.Contains(err.Error(), text) {
			return err
		}
		return nil
	})
	o.must(err)
}
