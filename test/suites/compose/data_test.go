package compose

import (
	"strings"
	"testing"

	"github.com/moby/moby/client"
)

// These cases have no counterpart under Compose.
func TestDataStays(t *testing.T) {
	s := newSite(t, 2)
	s.join(s.nodes[1:])
	s.load("store:1")
	t.Run("drained", func(t *testing.T) { testDrainNamesData(t, side{s, s.nodes, sent, "drained"}) })
	for name, c := range map[string]struct {
		mode string
		test func(*testing.T, side)
	}{
		"adopted": {sent, testAdoption}, "apart": {sent, testDataApart}, "temporary": {sent, testTemporaryServer},
		"directory": {inPlace, testDirectory}, "cron": {inPlace, testCronJob},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c.test(t, side{s, s.nodes, c.mode, name})
		})
	}
}

const checkedStore = `image: "localhost/store:1", healthcheck: {test: /entrypoint rows, interval: 5s}`

func (r result) mustFail(t *testing.T, text string) {
	t.Helper()
	if r.status <= 0 || !strings.Contains(r.stdout+r.stderr, text) {
		t.Fatalf("want a failure with %q, got %v", text, r)
	}
}

// wantQueue checks the rows that db has filed under its host name.
func (s side) wantQueue(t *testing.T, want string) {
	t.Helper()
	if r := s.compose("exec", "-T", "db", "sh", "-c", "cat /data/queue@$(hostname)"); strings.TrimSpace(r.stdout) != want {
		t.Fatalf("want %q, got %v", want, r)
	}
}

// A project continues with the data that a stack has in an image's VOLUME.
func testAdoption(t *testing.T, s side) {
	s.save("compose.yaml", `services: {db: {`+checkedStore+`, deploy: {placement: {constraints: [node.role==worker]}}}}`)
	s.do(meshctl(), "stack", "deploy", "--detach=false", "-c", "compose.yaml", s.project).must(t)
	s.compose("exec", "-T", "db", "/entrypoint", "add", "old").must(t)
	s.save("compose.yaml", `services: {db: {`+checkedStore+`}}`)
	s.up().must(t)
	s.wantQueue(t, "old")
	s.up("--dry-run").must(t)
	s.do(meshctl(), "stack", "rollback", s.project).must(t)
	s.wantQueue(t, "old")
}

// The mount misses the image's VOLUME, so the data is in a volume that the file does not name. No other node may run the service.
func testDrainNamesData(t *testing.T, s side) {
	s.save("compose.yaml", `
services:
  db: {`+checkedStore+`, volumes: ["/tmp:/typo"], deploy: {placement: {constraints: [node.role==worker]}}}
`)
	s.do(meshctl(), "stack", "deploy", "--detach=false", "-c", "compose.yaml", s.project).must(t)
	s.compose("exec", "-T", "db", "/entrypoint", "add", "row").must(t)
	worker := s.nodes[1].Name
	s.do(meshctl(), "node", "drain", "--wait", worker).mustFail(t, "drained_db.1.at.data")
	s.do(meshctl(), "stack", "rm", s.project).must(t)
	s.do(meshctl(), "node", "update", "--availability", "active", worker).must(t)
}

func testDataApart(t *testing.T, s side) {
	s.save("compose.yaml", `
services:
  db: {`+checkedStore+`, volumes: ["one:/data"], deploy: {placement: {constraints: [node.role==worker]}}}
  web: {`+checkedStore+`, volumes: ["two:/data"], deploy: {placement: {constraints: [node.role==manager]}}}
  backup: {image: "localhost/store:1", profiles: [tools], command: "true", volumes: ["one:/a:ro", "two:/b:ro"]}
volumes: {one: , two: }
`)
	s.up().must(t)
	s.compose("run", "--rm", "-T", "backup").mustFail(t, "no node has all of its data")
	s.site.run(s.nodes[0].Name, "", s.nodes[0].Engine, "docker", "run", "--rm", "--network", "apart_default", "localhost/store:1", "true").
		mustFail(t, "not created through meshd")
}

// The check passes during the import, as pg_isready does.
func testTemporaryServer(t *testing.T, s side) {
	s.save("init/import.sh", "sleep 6; /entrypoint add imported\n")
	s.save("compose.yaml", `services: {db: {image: "localhost/store:1", volumes: ["./init:/docker-entrypoint-initdb.d:ro"], healthcheck: {test: "true", interval: 1s}}}`)
	s.up().must(t)
	s.wantQueue(t, "imported")
}

func testDirectory(t *testing.T, s side) {
	const file = `{name: directory, services: {db: {` + checkedStore + `, volumes: ["./db:/data"]}}}`
	s.save("compose.yaml", file)
	s.save("db/rows", "")
	s.up().must(t) // it could not be sent
	s.compose("exec", "-T", "db", "/entrypoint", "add", "one").must(t)

	s.save("checkout/compose.yaml", file)
	s.compose("-f", "checkout/compose.yaml", "up").mustFail(t, "runs in place in")
	s.compose("-f", "checkout/compose.yaml", "up", "--in-place").mustFail(t, "./db is empty here")

	s.compose("down").must(t)
	laptop := side{s.site, s.nodes, sent, s.project}
	laptop.save("compose.yaml", file)
	laptop.up().mustFail(t, "runs in place in")
	s.do("mv", "db", "away").must(t)
	s.up("--wait-timeout", "10").mustFail(t, "is missing")
	s.do("cp", "-aT", "away", "db").must(t)
	s.up().must(t)
	s.wantQueue(t, "one")
}

// Without a network of its own, nothing but the names keeps Compose away. The check never passes, on either side.
func testCronJob(t *testing.T, s side) {
	old := side{s.site, s.nodes, byCompose, s.project}
	s.save("compose.yaml", `services: {db: {image: "localhost/store:1", network_mode: bridge, labels: [test=cron-db], healthcheck: {test: curl, interval: 2s, retries: 1}}}`)
	old.up().mustFail(t, "unhealthy")
	old.compose("exec", "-T", "db", "/entrypoint", "add", "one").must(t)
	s.up("--take-over").mustFail(t, "left running")
	s.wantQueue(t, "one")

	s.site.run(s.machine(), "", s.nodes[0].Engine, "docker", "container", "prune", "--force", "--filter", "label=mesh.reserved=cron").must(t)
	patiently().NoError(t, "the placeholder returns", func() error {
		_, err := s.nodes[0].engine.ContainerInspect(t.Context(), "cron-db-1", client.ContainerInspectOptions{})
		return err
	})
	old.compose("down").must(t)
	old.compose("up", "-d").mustFail(t, "already in use")
	if n := len(s.instances("db")); n != 1 {
		t.Fatalf("%d containers run, want 1", n)
	}
	s.compose("down").must(t)
	s.compose("down", "--volumes").must(t)
}
