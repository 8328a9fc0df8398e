package e2e

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/meshd/meshd/test/support/labname"
)

var sourceDrill = flag.Bool("e2e.source", false, "deploy examples/guestbook from its source while nodes lose power")

// guestbook is a copy of examples/guestbook, and the cluster that runs it. The client talks to builder, and the database is on keeper.
type guestbook struct {
	*cluster
	dir, root       string
	builder, keeper string
}

// TestSource takes examples/guestbook from changes of its source to HTTPS responses, with one command each and no registry. Each of the three nodes loses
// power on the way, except that of the database.
func TestSource(t *testing.T) {
	if !*sourceDrill {
		t.Skip("takes some minutes; run make test-long STEP=images")
	}
	requireMachine(t)
	c := up(t, labname.Of("e2e-source"), "--nodes", "3", "--managers", "3")
	if leader := c.leader("node1"); leader != "node1" {
		t.Fatalf("the leader of a new lab is %q, want node1", leader)
	}
	g := &guestbook{cluster: c, dir: t.TempDir(), builder: "node2", keeper: "node3"}
	g.deployFirst()
	for _, step := range []struct {
		name string
		run  func(*guestbook)
	}{
		{"unchanged source", (*guestbook).unchanged},
		{"leader dies during the migration", (*guestbook).leaderDies},
		{"failing migration", (*guestbook).migrationFails},
		{"node dies during the rollout", (*guestbook).nodeDies},
		{"rollback without the builder", (*guestbook).builderDies},
	} {
		if !t.Run(step.name, func(t *testing.T) { g.cluster = c.sub(t); step.run(g) }) {
			return // later steps build on earlier ones
		}
	}
}

// migrated is an entry that each run of the migration adds.
const migrated = "migration ran"

func (g *guestbook) deployFirst() {
	if err := os.CopyFS(g.dir, os.DirFS("../../../examples/guestbook")); err != nil {
		g.t.Fatal(err)
	}
	g.edit("compose.yaml", "  db:\n", "  db:\n    deploy: {placement: {constraints: [node.hostname=="+g.keeper+"]}}\n")
	g.mustDocker(g.builder, "load", "-i", "../../../build/guestbook/bases.tar")
	g.mustDocker(g.builder, "secret", "create", "guestbook-password", temporary(g.t, "sesame"))
	g.succeeded(g.deploy())
	g.root = temporary(g.t, g.meshctl(g.builder, "http", "root").out+"\n")
	g.serves("Welcome to the Guestbook", "node1", "node2", "node3")
}

func (g *guestbook) unchanged() {
	before := g.taskIDs()
	g.succeeded(g.deploy())
	if after := g.taskIDs(); !slices.Equal(before, after) {
		g.t.Errorf("the tasks have changed from %v to %v", before, after)
	}
}

// leaderDies changes code, schema and config at once. The migration records its start, and then waits for an entry that is added under the next leader.
func (g *guestbook) leaderDies() {
	g.edit("app.py", "Welcome to", "Hello from")
	g.edit("app.py", "SELECT message", "SELECT message, stars")
	g.edit("settings.ini", "Guestbook", "Inn")
	g.edit("migrate.py", "with transaction", "with transaction() as db: db.execute(\"INSERT INTO entries (message) VALUES ('"+migrated+"')\")\nwith transaction")
	g.write("migrations/002.sql", `DO $$ BEGIN WHILE NOT EXISTS (SELECT FROM entries WHERE message = 'go') LOOP PERFORM pg_sleep(0.1); END LOOP; END $$;
		ALTER TABLE entries ADD stars int DEFAULT 5;`)
	g.mustDocker(g.builder, "node", "update", "--availability", "pause", "node1") // a deploy fails if the migration's own node dies
	g.whileDeploying(func() {
		g.serves("Welcome to the Guestbook\n"+migrated, "node1", "node2", "node3")
		g.power("kill", g.leader(g.builder))
		g.eventually("node1 is down under a new leader", func() error { return readyNodes(g.cluster, g.builder, 2) })
		g.serves("Welcome to the Guestbook\n"+migrated, "node2", "node3")
		g.succeeded(g.call(g.keeper, "-d", "go"))
	})
	g.power("start", "node1")
	g.mustDocker(g.builder, "node", "update", "--availability", "active", "node1")
	g.serves("Hello from the Inn"+guestEntries, "node1", "node2", "node3")
	g.edit("migrate.py", "with transaction() as db: ", "# ")
}

// guestEntries is what the database has after leaderDies.
const guestEntries = "\ngo | 5\n" + migrated + " | 5"

func (g *guestbook) migrationFails() {
	before := g.taskIDs()
	g.edit("app.py", "Hello from", "Greetings from")
	g.edit("settings.ini", "Inn", "Hotel")
	g.write("migrations/003.sql", "CREATE INDEX ON entries (moons);")
	g.refused(g.deploy(), `column "moons" does not exist`)
	if after := g.taskIDs(); !slices.Equal(before, after) {
		g.t.Errorf("the tasks have changed from %v to %v", before, after)
	}
	g.serves("Hello from the Inn"+guestEntries, "node1", "node2", "node3")
}

// nodeDies cuts the power of node1 when the first task of the new version runs.
func (g *guestbook) nodeDies() {
	g.edit("migrations/003.sql", "moons", "stars")
	g.whileDeploying(func() {
		g.eventually("a new task responds", func() error {
			if got := g.call(g.builder); !strings.HasPrefix(got.out, "Greetings") {
				return fmt.Errorf("%v", got)
			}
			return nil
		})
		g.power("kill", "node1")
	})
	g.power("start", "node1")
	g.serves("Greetings from the Hotel"+guestEntries, "node1", "node2", "node3")
}

// builderDies returns to the image and the config of leaderDies, which the other nodes must have kept.
func (g *guestbook) builderDies() {
	g.eventually("all nodes are ready", func() error { return readyNodes(g.cluster, g.keeper, 3) })
	g.power("kill", g.builder)
	g.eventually("the builder is down", func() error { return readyNodes(g.cluster, g.keeper, 2) })
	g.succeeded(g.meshctl(g.keeper, "stack", "rollback", "guestbook"))
	g.serves("Hello from the Inn"+guestEntries, "node1", g.keeper)
}

func (g *guestbook) deploy() result {
	return g.meshctl(g.builder, "stack", "deploy", "--build", "--quiet", "-c", filepath.Join(g.dir, "compose.yaml"), "guestbook")
}

// whileDeploying calls fault during a deploy, which has to succeed.
func (g *guestbook) whileDeploying(fault func()) {
	var command sync.WaitGroup
	var got result
	command.Go(func() { got = g.deploy() })
	defer func() {
		command.Wait()
		g.succeeded(got)
	}()
	fault()
}

func (g *guestbook) succeeded(r result) {
	g.t.Helper()
	g.t.Log(r)
	if r.code != 0 {
		g.t.Fatalf("the command failed; tasks: %v", g.docker(g.keeper, "stack", "ps", "--no-trunc", "guestbook"))
	}
}

func (g *guestbook) power(action, node string) {
	g.t.Helper()
	g.must("meshctl", "lab", action, "--name", g.name, node)
}

func (g *guestbook) call(node string, args ...string) result {
	const host = "guestbook.internal"
	return g.outside(append([]string{"curl", "-fsS", "-m", "10", "--cacert", g.root, "--resolve", host + ":443:" + g.address(node), "https://" + host}, args...)...)
}

// serves waits until each of the nodes responds with a page, as many times in a row as there are tasks.
func (g *guestbook) serves(page string, nodes ...string) {
	g.t.Helper()
	g.eventually(fmt.Sprintf("%v serve %q", nodes, page), func() error {
		for _, node := range slices.Repeat(nodes, 3) {
			if got := g.call(node); got.out != page {
				return fmt.Errorf("%s: %v", node, got)
			}
		}
		return nil
	})
}

// taskIDs returns the sorted IDs of the stack's running tasks.
func (g *guestbook) taskIDs() (ids []string) {
	g.running(g.builder, "guestbook_web", 3)
	for _, tk := range slices.Concat(g.tasks(g.builder, "guestbook_web"), g.tasks(g.builder, "guestbook_db")) {
		ids = append(ids, tk.ID)
	}
	slices.Sort(ids)
	return ids
}

func (g *guestbook) write(name, text string) {
	g.t.Helper()
	if err := os.WriteFile(filepath.Join(g.dir, name), []byte(text), 0o644); err != nil {
		g.t.Fatal(err)
	}
}

// edit replaces the first occurrence of a text in a file.
func (g *guestbook) edit(name, from, to string) {
	g.t.Helper()
	text, err := os.ReadFile(filepath.Join(g.dir, name))
	if !strings.Contains(string(text), from) {
		g.t.Fatalf("%s does not contain %q: %v", name, from, err)
	}
	g.write(name, strings.Replace(string(text), from, to, 1))
}
