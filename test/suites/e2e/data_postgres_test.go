package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/meshd/meshd/test/support/labname"
)

const postgresStack = `version: "3.8"
x-postgres: &postgres
  image: postgres-volume
  init: true
  command: [sh, -c, '[ -d /data/pg ] || initdb --no-sync -D /data/pg; exec postgres -D /data/pg -k /dev/shm']
  environment: {PGHOST: /dev/shm, RELEASE: "%d"}
  deploy: {restart_policy: {delay: 1s}, update_config: {monitor: 1s}}
services:
  image: *postgres
  bind:
    <<: *postgres
    volumes: ["%s:/data"]
  named:
    <<: *postgres
    volumes: ["data:/data"]
volumes:
  data:
`

// TestPostgresKeepsItsRows uses only Docker's client and no label, with data in the image's VOLUME, in a bind mount and in a named volume.
func TestPostgresKeepsItsRows(t *testing.T) {
	requireMachine(t)
	c, own := prepare(t, labname.Of("e2epostgres")), t.TempDir()
	c.env = append(c.env, "MESHD="+withOwnDirectory(t, filepath.Join(c.bin, "meshd"), own))
	c.up("--nodes", "3", "--managers", "1")
	c.makePostgresImage()
	services := []string{"db_image", "db_bind", "db_named"}
	deploy := func(release int) {
		file := temporary(t, fmt.Sprintf(postgresStack, release, own))
		c.mustDocker("node1", "stack", "deploy", "--detach", "--resolve-image", "never", "-c", file, "db")
	}
	haveRows := func(release int) {
		t.Helper()
		for _, name := range services {
			c.taskPrints(name+".1", "echo $RELEASE; psql -tc 'SELECT count(*) FROM rows'", fmt.Sprint(release, " 1000"))
		}
	}
	setAvailability := func(node, value string) { c.mustDocker("node1", "node", "update", "--availability", value, node) }
	setAvailability("node1", "drain")
	setAvailability("node3", "pause")
	deploy(1)
	for _, name := range services {
		c.taskPrints(name, "psql -tc 'CREATE TABLE rows AS SELECT generate_series(1, 1000)'", "SELECT 1000")
	}
	setAvailability("node3", "active")

	// After SIGTERM, PostgreSQL waits for this client, and the engine would kill it.
	c.mustMeshctl("service", "exec", "db_image", "sh", "-c", "psql -c 'SELECT pg_sleep(600)' >/dev/null 2>&1 &")
	c.taskPrints("db_image", "psql -tc \"SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'\"", "1")
	deploy(2)
	haveRows(2)
	logs := c.mustMeshctl("service", "logs", "db_image")
	if !strings.Contains(logs, "fast shutdown") || strings.Contains(logs, "not properly shut down") {
		t.Errorf("PostgreSQL has not shut down in order:\n%s", logs)
	}

	c.mustDocker("node1", "service", "scale", "--detach", "db_named=2")
	c.taskError("db_named", secondServer)
	c.mustDocker("node1", "service", "scale", "--detach", "db_named=1")

	c.must("meshctl", "lab", "partition", "--name", c.name, "node2")
	for _, name := range services {
		c.taskError(name, "is on node node2, which is down")
	}
	c.must("meshctl", "lab", "heal", "--name", c.name)
	haveRows(2)

	c.mustDocker("node1", "stack", "rm", "--detach=false", "db")
	c.eventually("the stack's network is gone", func() error {
		if c.docker("node1", "network", "inspect", "db_default").code == 0 {
			return fmt.Errorf("it exists")
		}
		return nil
	})
	deploy(3)
	haveRows(3)

	c.checkDailyBackups("db_data", "db_image.1.at.data")
	setAvailability("node2", "drain")
	for _, name := range []string{"db_image", "db_named"} {
		c.eventually(name+" has moved", func() error {
			tasks := c.tasks("node1", name)
			if len(tasks) != 1 || tasks[0].Node != "node3" {
				return fmt.Errorf("its tasks are %v", tasks)
			}
			return nil
		})
	}
	c.taskError("db_bind", "is on node node2")
	setAvailability("node2", "active")
	haveRows(3)
}

func (c *cluster) makePostgresImage() {
	c.mustDocker("node2", "load", "-i", "../../../build/apps/databases.tar")
	c.mustDocker("node2", "run", "--name", "template", "--entrypoint", "sh", databaseImage, "-c", "mkdir -p /data; chown postgres /data")
	c.mustDocker("node2", "commit", "--change", "VOLUME /data", "--change", "USER postgres", "--change", `ENTRYPOINT ["/witness"]`,
		"template", "postgres-volume")
	archive := filepath.Join(c.t.TempDir(), "image.tar")
	c.mustDocker("node2", "save", "--output", archive, "postgres-volume")
	c.mustDocker("node3", "load", "-i", archive)
}

// checkDailyBackups sets a target, which must be all that these volumes need.
func (c *cluster) checkDailyBackups(volumes ...string) {
	const note = "has a single copy"
	if !strings.Contains(c.meshctl("node1", "doctor").out, note) {
		c.t.Errorf("no problem says that the data %s", note)
	}
	c.mustMeshctl("volume", "target", "set", c.t.TempDir())
	c.eventually("the volumes have backups", func() error {
		got := strings.Fields(c.meshctl("node1", "volume", "backups", "--format", "{{.Volume}}").out)
		slices.Sort(got)
		if !slices.Equal(got, volumes) {
			return fmt.Errorf("these have: %q", got)
		}
		return nil
	})
	if strings.Contains(c.meshctl("node1", "doctor").out, note) {
		c.t.Errorf("a problem still says that the data %s", note)
	}
}
