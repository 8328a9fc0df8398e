package swarmimport

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/client"
)

// TestImport moves all stacks of testdata while clients call the published ports of all nodes.
func TestImport(t *testing.T) {
	t.Setenv("SPARE", "0") // replicas of services whose specification is of interest, not their tasks
	b := newBed(t, "migration", 3, "sample.tar")
	b.furnish()
	b.deploy(b.stacks()...)
	if err := b.lab.AddMeshd(t.Context()); err != nil {
		t.Fatal(err)
	}
	b.eventually("the stacks run in the old swarm", func() error { return b.settled(b.old, "") })
	b.writeData("blog_data", "first post")
	b.original = b.inventory(b.old)
	b.openMesh()
	l := b.startLoad()
	defer l.judge()
	for _, step := range []struct {
		name string
		run  func(*bed)
	}{
		{"dry run", (*bed).testDryRun},
		{"only one stack", (*bed).testOnly},
		{"go back", (*bed).testGoBack},
		{"everything", (*bed).testEverything},
		{"again", (*bed).testAgain},
		{"revert", (*bed).testRevert},
		{"finish", (*bed).testFinish},
		{"no secret on disk", (*bed).testNoSecretOnDisk},
		{"leave the old swarm", (*bed).testLeave},
	} {
		ok := true
		l.during(step.name, func() { ok = t.Run(step.name, func(t *testing.T) { step.run(b.sub(t)) }) })
		if step.name == "everything" {
			l.leadHere()
		}
		if !ok {
			return // later steps build on earlier ones
		}
	}
}

// testDryRun checks that the table has all services, and that nothing changes.
func (b *bed) testDryRun() {
	before := b.inventory(b.here)
	table := b.imports("--dry-run")
	for _, name := range b.original.names("service") {
		if !strings.Contains(table, name) {
			b.t.Errorf("%s is missing in the table:\n%s", name, table)
		}
	}
	b.same(before, b.inventory(b.here))
	b.same(b.original, b.inventory(b.old))
}

// testOnly moves one stack with what it needs. A service alone would lose the others of its network.
func (b *bed) testOnly() {
	if out, err := b.run(b.importCommand("--yes", "--only", "blog_blog")...); err == nil || !strings.Contains(out, "--apart") {
		b.t.Errorf("a service moves without its database: %v\n%s", err, out)
	}
	b.imports("--yes", "--only", "accounts")
	want := maps.Clone(b.original)
	maps.DeleteFunc(want, func(name string, _ fields) bool {
		return !strings.Contains(name, "accounts") && name != "secret signing_key" && !strings.HasPrefix(name, "node ") && name != "network ingress"
	})
	b.same(want, b.inventory(b.here))
	b.same(b.original, b.inventory(b.old))
	b.shows("accounts_login", []string{"/run/secrets/url", "/run/secrets/signing_key", "/etc/login/settings.ini"},
		"0400 65534:65534 memory "+b.secrets["accounts_database_url_v2"],
		"0444 0:0 memory "+b.secrets["signing_key"],
		"0440 65534:65534 memory service = accounts_login\nregion = north\ndatabase = "+b.secrets["accounts_database_url_v2"])
}

// testGoBack moves a stack that cannot start here, since no node takes its tasks. It must run in the old swarm again.
func (b *bed) testGoBack() {
	b.docker(b.here, "node", "update", "--availability", "drain", "node1")
	defer b.docker(b.here, "node", "update", "--availability", "active", "node1")
	out, err := b.run(b.importCommand("--yes", "--only", "blog", "--timeout", "10s")...)
	if err == nil || !strings.Contains(out, "the Docker swarm runs blog_db, blog_blog as before") {
		b.t.Errorf("%v\n%s", err, out)
	}
	b.same(b.original, b.inventory(b.old))
	if err := b.settled(b.old, "blog"); err != nil {
		b.t.Error(err)
	}
	for _, name := range b.inventory(b.here).names("service") {
		if strings.HasPrefix(name, "blog_") {
			b.t.Errorf("%s is still here", name)
		}
	}
}

// testEverything moves the other stacks, and compares both swarms.
func (b *bed) testEverything() {
	b.imports("--yes")
	b.movedAll()
	b.shows("blog_db", []string{"/run/secrets/blog_password", "/var/lib/db/file"}, "0444 0:0 memory "+b.secrets["blog_password"], "0644 0:0 disk first post")
}

// movedAll checks that this swarm has everything that the old one had, except jobs, which would run again.
func (b *bed) movedAll() {
	b.t.Helper()
	want := maps.Clone(b.original)
	delete(want, "service jobs_migrate")
	delete(want, "service jobs_cleanup")
	b.same(want, b.inventory(b.here))
	b.eventually("the services run here", func() error { return b.settled(b.here, "") })
}

// testAgain checks that another import changes nothing.
func (b *bed) testAgain() {
	before := b.versions()
	if out := b.imports("--yes"); !strings.Contains(out, "Nothing to move") {
		b.t.Errorf("the output does not say that there is nothing to move:\n%s", out)
	}
	if after := b.versions(); !maps.Equal(before, after) {
		b.t.Errorf("versions of services were %v and are %v", before, after)
	}
}

// versions returns the versions of this swarm's services by ID.
func (b *bed) versions() map[string]uint64 {
	b.t.Helper()
	services, err := b.here.ServiceList(b.t.Context(), client.ServiceListOptions{})
	if err != nil {
		b.t.Fatal(err)
	}
	out := map[string]uint64{}
	for _, s := range services.Items {
		out[s.ID] = s.Version.Index
	}
	return out
}

// testRevert brings two stacks back to the old swarm, and moves them again. The one with a volume continues with the data from here.
func (b *bed) testRevert() {
	b.writeData("blog_data", "second post")
	b.imports("--revert", "--yes", "--only", "blog", "--only", "proxy")
	for _, name := range b.inventory(b.here).names("service") {
		if strings.HasPrefix(name, "blog_") || strings.HasPrefix(name, "proxy_") {
			b.t.Errorf("%s is still here", name)
		}
	}
	old := b.inventory(b.old)
	for _, name := range []string{"service blog_blog", "service blog_db", "service proxy_proxy"} {
		b.same(inventory{name: b.original[name]}, inventory{name: old[name]})
	}
	b.eventually("the blog runs in the old swarm", func() error { return b.settled(b.old, "blog") })
	b.imports("--yes")
	b.shows("blog_db", []string{"/var/lib/db/file"}, "0644 0:0 disk second post")
	b.movedAll()
}

// testFinish removes from the old swarm what has moved.
func (b *bed) testFinish() {
	b.imports("--finish", "--yes")
	if left := fmt.Sprint(b.inventory(b.old).names("service")); left != "[jobs_cleanup jobs_migrate]" {
		b.t.Errorf("the old swarm still has %s, want only the jobs", left)
	}
	b.movedAll()
}

// testLeave ends the old swarm. The containers here must not notice.
func (b *bed) testLeave() {
	before := b.containers()
	b.leaveOld()
	b.movedAll()
	if after := b.containers(); !maps.Equal(before, after) {
		b.t.Errorf("containers were %v and are %v", before, after)
	}
}

// leaveOld makes all engines leave the old swarm, the manager last.
func (b *bed) leaveOld() {
	b.t.Helper()
	for _, node := range slices.Backward(slices.Sorted(maps.Keys(b.addresses()))) {
		b.docker(b.lab.EngineAPI(b.t, node), "swarm", "leave", "--force")
	}
}
