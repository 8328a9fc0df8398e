package compose

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/meshd/meshd/test/support/need"
)

// These are accidents of projects in place, mostly around a take-over.
func TestAccidents(t *testing.T) {
	s := newSite(t, 1)
	s.load("store:1", "store:2")
	s.publish()
	for name, test := range map[string]func(*testing.T, side, side){
		"plain": testPlainBindMount, "replaced": testReplacedDirectory, "stale": testStaleReturn, "killed": testKilledTakeOver,
		"redis": testUndeclaredData, "names": testLongNames, "rehearsed": testRehearsal, "neighbour": testNeighbour,
		"pruned": testPrunedImage, "rebuilt": testRebuiltImage, "pulled": testDownAndUp, "habits": testOldHabits,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, side{s, s.nodes, inPlace, name}, side{s, s.nodes, byCompose, name})
		})
	}
}

// saveStore writes a project whose service db has further keys.
func (s side) saveStore(more string) {
	s.save("compose.yaml", `services: {db: {`+checkedStore+`, restart: always, labels: [test=`+s.project+`-db], `+more+`}}`)
}

func (s side) add(t *testing.T, row string) {
	t.Helper()
	s.compose("exec", "-T", "db", "/entrypoint", "add", row).must(t)
}

// wantRows waits until db has some rows.
func (s side) wantRows(t *testing.T, want string) {
	t.Helper()
	patiently().NoError(t, "db has the rows "+want, func() error {
		if r := s.compose("exec", "-T", "db", "cat", "/data/rows"); strings.Join(strings.Fields(r.stdout), " ") != want {
			return errors.New(r.String())
		}
		return nil
	})
}

func testPlainBindMount(t *testing.T, s, _ side) {
	s.saveStore(`volumes: ["./link:/data"]`)
	s.save("db/rows", "")
	s.do("ln", "-s", "db", "link").must(t)
	s.up().must(t)
	s.add(t, "one")
	if mounts := s.instances("db")[0].Mounts; len(mounts) != 1 || mounts[0].Type != "bind" {
		t.Fatalf("want one bind mount, got %+v", mounts)
	}
	volume := s.docker("volume", "ls", "-q", "-f", "name=plain_in-place").must(t)
	s.do(meshctl(), "volume", "rm", volume).mustFail(t, "in use")
	s.do(meshctl(), "volume", "export", volume, "--output", "one.tar").must(t)
	s.add(t, "two")

	s.docker("volume", "rm", volume).must(t)
	s.compose("restart").must(t)
	s.wantRows(t, "one two")

	if out := s.do(meshctl(), "volume", "import", "--yes", volume, "one.tar").must(t); !strings.Contains(out, "/plain/db on node1") {
		t.Errorf("want the import to name its directory, got %q", out)
	}
	s.wantRows(t, "one")

	s.compose("stop").must(t)
	s.do("sh", "-ec", "mkdir empty; ln -sfn empty link").must(t)
	s.up().mustFail(t, "meshctl volume rm "+volume)
	s.do(meshctl(), "volume", "rm", volume).must(t)
	s.up().must(t)
	if rows := s.do("cat", "db/rows").must(t); rows != "one" {
		t.Errorf("the former directory has the rows %q, want one", rows)
	}
}

func testReplacedDirectory(t *testing.T, s, _ side) {
	s.saveStore(`volumes: ["./db:/data"]`)
	s.up("--in-place").must(t)
	s.add(t, "one")
	s.do("sh", "-ec", "tar -cf db.tar db; rm -r db; tar -xf db.tar").must(t)
	listed := func() bool {
		return strings.Contains(s.do(meshctl(), "problem", "ls").stdout, "replaced_db on node node1 writes to")
	}
	patiently().True(t, "the problem is listed", listed)
	s.up().must(t)
	s.add(t, "two")
	if rows := s.do("cat", "db/rows").must(t); rows != "one\ntwo" {
		t.Errorf("the directory has the rows %q, want both", rows)
	}
}

func testStaleReturn(t *testing.T, s, old side) {
	s.saveStore(`volumes: ["./former:/data"]`)
	old.up().must(t)
	s.up("--take-over").must(t)
	s.saveStore(`volumes: ["./current:/data"]`)
	s.up().must(t)
	s.add(t, "one")
	s.compose("down").must(t)
	old.compose("start").mustFail(t, "moved-to-meshctl-compose")
	old.up().must(t)
	old.wantRows(t, "one")
}

// The container needs some seconds to stop, so the client dies before it has stored the deploy.
func testKilledTakeOver(t *testing.T, s, old side) {
	s.saveStore(`stop_signal: SIGWINCH, stop_grace_period: 4s`)
	old.up().must(t)
	old.add(t, "one")
	killWhen := func(condition string) {
		s.do("sh", "-c", `$0 compose up --take-over >out 2>&1 & until `+condition+`; do sleep 0.1; done; kill -KILL $!`, meshctl())
	}
	before := s.started("db")
	killWhen(`docker -H unix://` + s.nodes[0].Engine + ` inspect -f {{.HostConfig.RestartPolicy.Name}} killed-db-1 | grep -qx no`)
	patiently().True(t, "the container runs again", func() bool { return !slices.Contains([]string{"", before}, s.started("db")) })
	old.wantRows(t, "one")

	killWhen(`$0 service inspect killed_db >/dev/null 2>&1`)
	s.wantRows(t, "one")
	patiently().True(t, "the node removes the original", func() bool { return s.docker("inspect", "killed-db-1-before-meshd").status > 0 })
}

func testOldHabits(t *testing.T, s, old side) {
	s.save("compose.yaml", `{services: {db: {`+checkedStore+`, labels: [test=habits-db], volumes: ["data:/data"]}}, volumes: {data: }}`)
	usual := func(argv ...string) result { return s.site.run(s.machine(), s.dir(), "/var/run/docker.sock", argv...) }
	compose := need.Path("build/projects/docker-compose")
	usual(compose, "up", "-d", "--wait").must(t)
	old.add(t, "one")
	s.up("--take-over").must(t)
	before := s.started("db")
	for _, command := range []string{"stop", "down", "restart"} {
		usual(compose, command).mustFail(t, `use "meshctl compose"`)
	}
	for _, command := range []string{"stop", "kill", "restart", "pause", "rm --force"} {
		usual(strings.Fields("docker "+command+" habits-db-1")...).mustFail(t, `use "meshctl compose `)
	}
	usual("docker", "logs", "habits-db-1").must(t)
	rows := usual("docker", "exec", "habits-db-1", "cat", "/data/rows").must(t)
	if !strings.Contains(rows, "one") || s.started("db") != before {
		t.Errorf("the task has the rows %q, or has restarted", rows)
	}
	s.compose("down").must(t)
	usual(compose, "up", "-d", "--wait").must(t)
	old.wantRows(t, "one")
}

// Like redis:8, the image declares no VOLUME, and its server saves when it stops.
func testUndeclaredData(t *testing.T, s, old side) {
	s.save("redis-server", "#!/bin/sh\ntrap 'echo saved >>rows; exit' TERM\nsleep 1d &\nwait\n")
	s.site.run(s.machine(), s.dir(), s.nodes[0].Engine, "sh", "-ec", `
		chmod 755 redis-server
		id=$(docker create localhost/store:1)
		docker cp redis-server $id:/usr/bin/
		docker export $id | docker import -c 'WORKDIR /data' -c 'CMD ["redis-server"]' - localhost/undeclared:8
		docker rm -v $id`).must(t)
	s.save("compose.yaml", `services: {db: {image: "localhost/undeclared:8", restart: always}}`)
	old.compose("--compatibility", "up", "-d").must(t) // with the names of Compose 1
	old.compose("exec", "-T", "db", "sh", "-c", "echo one >rows; chown 99 . rows").must(t)

	s.save("broken.yaml", `services: {db: {command: "false"}}`)
	s.compose("-f", "compose.yaml", "-f", "broken.yaml", "up", "--take-over").mustFail(t, "runs the project as before")
	old.wantRows(t, "one saved")
	s.up("--take-over").must(t)
	s.compose("restart").must(t)
	s.wantRows(t, "one saved saved saved")
	if owners := s.compose("exec", "-T", "db", "stat", "-c", "%u", ".", "rows").must(t); owners != "99\n99" {
		t.Errorf("the owners are %q, want 99", owners)
	}
	if r := s.compose("down"); !strings.Contains(r.stderr, "mount the external volume redis_db.data-bd47413b-1 at /data") {
		t.Errorf("want down to name the volume, got %v", r)
	}
}

func testLongNames(t *testing.T, s, old side) {
	long := strings.Repeat("long-", 11) + "name"
	s.save("compose.yaml", `
services:
  db.v1: {`+checkedStore+`, environment: [GREETING=dot]}
  `+long+`: {`+checkedStore+`, environment: [GREETING=long], depends_on: {db.v1: {condition: service_healthy}}}
`)
	old.up().must(t)
	old.compose("exec", "-T", "db.v1", "/entrypoint", "add", "one").must(t)
	s.up("--take-over").must(t)
	s.up("--dry-run").must(t)
	s.compose("restart", "db.v1").must(t)
	got := s.compose("exec", "-T", "db.v1", "sh", "-c", "cat /data/rows; wget -qO- "+long).must(t) + "\n" +
		s.compose("exec", "-T", long, "wget", "-qO-", "db.v1").must(t) + "\n" + s.compose("ps", "--services").must(t)
	if want := "one\nlong 1\ndot 1\ndb.v1\n" + long; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	s.compose("down").must(t)
}

// Only the manager knows that a port is one of meshd's own. Compose's network has the name and the subnet that the stack needs.
func testRehearsal(t *testing.T, s, old side) {
	s.save("compose.yaml", `{services: {db: {`+checkedStore+`, labels: [test=rehearsed-db], ports: ["8091:80"]}},
		networks: {default: {ipam: {config: [subnet: 10.77.1.0/24]}}}}`)
	old.up().must(t)
	before := s.started("db")
	s.up("--take-over", "--dry-run").mustFail(t, "rehearsed_db")
	s.save("broken.yaml", `services: {db: {ports: ["2377:80"]}}`)
	for _, flag := range []string{"--dry-run", "--quiet-pull"} {
		s.compose("-f", "compose.yaml", "-f", "broken.yaml", "up", "--take-over", flag).mustFail(t, "2377")
	}
	if s.started("db") != before {
		t.Error("Compose's container was stopped")
	}
}

// The neighbour has the same service and image, first under Compose and then in the cluster.
func testNeighbour(t *testing.T, s, _ side) {
	other := side{s.site, s.nodes, byCompose, "next-door"}
	for _, one := range []side{s, other} {
		one.saveStore(`volumes: ["./db:/data", "${SRV}/certs:/certs"]`)
	}
	other.up().must(t)
	s.up("--in-place").must(t)
	other.mode = inPlace
	other.up("--take-over").must(t)
	s.compose("restart").must(t)
}

func testPrunedImage(t *testing.T, s, _ side) {
	s.save("Dockerfile", "FROM localhost/store:1\nLABEL test=pruned\n")
	s.save("compose.yaml", `services: {dump: {build: ., command: "true", deploy: {mode: replicated-job, labels: {mesh.schedule: "@yearly"}}}}`)
	s.up().must(t)
	s.docker("image", "prune", "--all", "--force", "--filter", "label=test=pruned").must(t)
	s.up().must(t)
	s.do(meshctl(), "service", "update", "--force", "pruned_dump").must(t)
}

// With containerd's image store, a second build of the same content removes the image of the container.
func testRebuiltImage(t *testing.T, s, old side) {
	s.save("Dockerfile", "FROM localhost/store:1\nLABEL built=here\n")
	s.save("compose.yaml", `services: {db: {build: ., restart: always}}`)
	old.up().must(t)
	old.compose("exec", "-T", "db", "sh", "-c", "echo kept >/outside").must(t)
	old.compose("build").must(t)
	s.up("--take-over").must(t)
	image := s.docker("images", "--format", "{{.Repository}}:{{.Tag}}", "before-meshd:rebuilt-*").must(t)
	if got := s.docker("run", "--rm", "--network", "none", "--entrypoint", "/bin/cat", image, "/outside").must(t); got != "kept" {
		t.Errorf("the image %s has %q, want the container's file", image, got)
	}
}

// The project has no data that could show its mode.
func testDownAndUp(t *testing.T, s, _ side) {
	s.save("compose.yaml", `services: {db: {image: "localhost:5000/store:pulled", healthcheck: {test: /entrypoint rows}}}`)
	s.site.release("pulled", 1).must(t)
	s.up("--in-place").must(t)
	for _, want := range []int{2, 1} { // the registry may also go back to an older image
		s.site.release("pulled", want).must(t)
		s.compose("pull").must(t)
		s.compose("down").must(t)
		if r := s.up(); r.status != 0 || !strings.Contains(r.stderr, "runs in place") {
			t.Fatalf("want the project to run in place again, got %v", r)
		}
		if version := s.compose("exec", "-T", "db", "sh", "-c", "echo $VERSION").must(t); version != fmt.Sprint(want) {
			t.Errorf("version %s runs, want %d", version, want)
		}
	}
}
