package databases

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/client"
)

const (
	sqlImage, sqlArchive = "localhost/apps/sql", "apps/sql.tar"
	// retained is the number of backups that a database keeps.
	retained = 3
)

// stackFile describes a stack with one database. The stack has the name of the program: mariadb or sqlite.
type stackFile struct{ stack, serviceKey, volumeKey, command, labels string }

func (f stackFile) service() string { return f.stack + "_" + f.serviceKey }
func (f stackFile) volume() string  { return f.stack + "_" + f.volumeKey }

// backupLabels turns backups on. The drill makes all but the first one itself.
func backupLabels(keep any) string {
	return fmt.Sprintf(`mesh.backup: "@every 24h", mesh.backup.keep: "%v"`, keep)
}

// database is what the drill expects of a stack.
type database struct {
	stackFile
	home string   // node of the data
	rows []string // all that were acknowledged
	// backup is the ID of the last good backup, and backedUp has its rows.
	backup   string
	backedUp []string
	// emptyStarts has the lines of witness.sh for the empty starts that the operator has asked for.
	emptyStarts []string
}

func newDatabase(program string) *database {
	return &database{stackFile: stackFile{program, "db", "data", "sql " + program + " serve", backupLabels(retained)}}
}

// deployCommand writes the file, and returns the arguments that deploy it. Replicas on one node would share the volume on purpose, so it keeps them apart.
func (o *operator) deployCommand(f stackFile) []string {
	path := filepath.Join(o.t.TempDir(), "stack.yaml")
	o.must(os.WriteFile(path, fmt.Appendf(nil, `
version: "3.8"
services:
  %s:
    image: %s
    command: %q
    init: true
    volumes: ["%s:/data"]
    deploy:
      labels: {%s}
      placement: {constraints: [node.role==worker], max_replicas_per_node: 1}
      replicas: 1
      restart_policy: {delay: 2s}
      update_config: {monitor: 1s}
volumes:
  %[4]s:
`, f.serviceKey, sqlImage, f.command, f.volumeKey, f.labels), 0o600))
	return []string{"stack", "deploy", "--resolve-image", "never", "--compose-file", path, f.stack}
}

func (o *operator) deploy(f stackFile) { o.meshctl(append(o.deployCommand(f), "--detach")...) }

// answering returns the containers of a database if there are n, each of which belongs to a current task and answers.
func (o *operator) answering(ctx context.Context, db *database, n int) ([]container, error) {
	tasks, err := o.tasks(ctx, db)
	if err != nil {
		return nil, err
	}
	running, err := o.containers(ctx, db.service())
	if len(running) != n || len(tasks) != n {
		return nil, errors.Join(err, fmt.Errorf("it has %d containers and %d tasks, want %d", len(running), len(tasks), n))
	}
	for _, c := range running {
		if !c.runsOneOf(tasks) {
			return nil, fmt.Errorf("%s is not a current, running task", c.name)
		}
		if _, err := c.exec(ctx, "sql", db.stack, "SELECT 1"); err != nil {
			return nil, err
		}
	}
	return running, err
}

// servers waits until a database runs n times.
func (o *operator) servers(db *database, n int) (running []container) {
	o.t.Helper()
	o.require(fmt.Sprintf("%s has %d servers", db.service(), n), func(ctx context.Context) (err error) {
		running, err = o.answering(ctx, db, n)
		return err
	})
	return running
}

func (db *database) write(ctx context.Context, c container) error {
	row := time.Now().UTC().Format("15:04:05.000000")
	_, err := c.exec(ctx, "sql", db.stack, "INSERT INTO writes VALUES ('"+row+"')")
	if err == nil {
		db.rows = append(db.rows, row)
	}
	return err
}

func (o *operator) write(db *database, c container) {
	o.t.Helper()
	o.require(c.name+" accepts a row", func(ctx context.Context) error { return db.write(ctx, c) })
}

// keepWriting writes to each container of a database until stop is called.
func (o *operator) keepWriting(db *database) (stop func()) {
	ctx, cancel := context.WithCancel(o.t.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
			running, _ := o.containers(ctx, db.service())
			for _, c := range running {
				_ = db.write(ctx, c) // only acknowledged rows count
			}
		}
	})
	return func() { cancel(); writer.Wait() }
}

// containers returns the running containers of a service. One that has died on a full disk stays in the engine's list, so it inspects each.
func (o *operator) containers(ctx context.Context, service string) ([]container, error) {
	listed, err := o.drill.containers(ctx, service)
	return slices.DeleteFunc(listed, func(c container) bool {
		r, err := c.node.engine.ContainerInspect(ctx, c.id, client.ContainerInspectOptions{})
		return err == nil && !r.Container.State.Running
	}), err
}
