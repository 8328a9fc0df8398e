package compose

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/long"
)

// Both projects have data in a relative directory, in a named volume, in an image's VOLUME, and under a host name.
const (
	smallProject = `
x-store: &store {image: "localhost/store:1", restart: unless-stopped, healthcheck: {test: /entrypoint rows, interval: 2s, retries: 30}}
services:
  web: {<<: *store, labels: [test=blog-web], ports: ["8080:80"], environment: [GREETING=Blog], depends_on: [db]}
  db: {<<: *store, labels: [test=blog-db], volumes: ["./db:/data"]}
  queue: {<<: *store, labels: [test=blog-queue], volumes: ["queue:/data"], restart: always}
  side: {image: "localhost/store:1", command: sleep 1d, init: true, volumes_from: ["web:ro"]}
volumes: {queue: }
`
	realProject = `
services:
  web:
    image: localhost/wordpress:1
    labels: [test=blog-web]
    restart: always
    ports: ["8080:80"]
    environment: [WORDPRESS_DB_HOST=db]
    depends_on: {db: {condition: service_healthy}}
    healthcheck: {test: pidof php, interval: 3s, retries: 60}
  db:
    image: localhost/mariadb:1
    labels: [test=blog-db]
    restart: unless-stopped
    volumes: ["./db:/var/lib/mysql", "./init:/docker-entrypoint-initdb.d"]
    healthcheck: {test: /entrypoint rows, interval: 3s, retries: 60}
  postgres:
    image: localhost/postgres:1
    labels: [test=blog-postgres]
    volumes: ["./init/table.sql:/docker-entrypoint-initdb.d/table.sql"]
    healthcheck: {test: /entrypoint rows, interval: 3s, retries: 60}
  queue:
    image: localhost/rabbitmq:1
    labels: [test=blog-queue]
    restart: always
    volumes: ["queue:/var/lib/rabbitmq"]
    healthcheck: {test: nc 127.0.0.1 5672 -e true, interval: 3s, retries: 60}
volumes: {queue: }
`
)

func TestMove(t *testing.T) {
	testMove(t, smallProject, map[string]string{"web": "store:1", "db": "store:1", "queue": "store:1"})
}

func TestMoveRealServers(t *testing.T) {
	long.Only(t)
	testMove(t, realProject, map[string]string{"web": "wordpress:1", "db": "mariadb:1", "postgres": "postgres:1", "queue": "rabbitmq:1"})
}

// move is a project that goes from Compose to meshd and back.
type move struct {
	t             *testing.T
	compose, mesh side
	images        map[string]string // by service
	rows          []string
}

func testMove(t *testing.T, file string, images map[string]string) {
	s := newSite(t, 3)
	s.load("store:1")
	s.load(slices.Collect(maps.Values(images))...)
	m := &move{t: t, compose: side{s, s.nodes, byCompose, "blog"}, mesh: side{s, s.nodes, inPlace, "blog"}, images: images}
	m.compose.save("compose.yaml", file)
	m.compose.save("init/table.sql", "CREATE TABLE notes (id serial, note text);\n")
	defer func() {
		if t.Failed() {
			t.Logf("Compose: %v\nmeshd: %v", m.compose.compose("logs", "--tail", "15"), m.mesh.compose("logs", "--tail", "15"))
		}
	}()
	m.compose.up().must(t)
	m.write(m.compose)
	m.check("under Compose", m.compose)

	leave := "down"
	if *modeFlag == byCompose {
		m.mesh, leave = m.compose, "stop"
	} else {
		m.refuse()
		m.failTakeOver()
	}
	m.mesh.up("--take-over").must(t)
	m.write(m.mesh)
	m.check("after the take-over", m.mesh)

	m.undisturbed("an old cron job", func() { t.Log("the cron job: ", m.compose.compose("up", "-d")) })
	s.join(s.nodes[1:])
	m.mesh.compose("restart").must(t)
	m.check("after a restart with three nodes", m.mesh)
	m.write(m.mesh)

	m.mesh.compose(leave).must(t)
	if left := s.run(s.nodes[0].Name, "", s.nodes[0].Engine, "docker", "ps", "--all").must(t); strings.Contains(left, "moved-to-meshctl") {
		t.Errorf("want all of Compose's containers back, got:\n%s", left)
	}
	m.compose.compose("up", "-d").must(t)
	m.check("back under Compose", m.compose)
}

func (m *move) refuse() {
	m.undisturbed("a plain up", func() {
		if r := m.mesh.up(); r.status <= 0 || !strings.Contains(r.stderr, "--take-over") {
			m.t.Fatalf("want a plain up to fail and offer --take-over, got %v", r)
		}
	})
	if services := m.mesh.site.on(m.mesh.nodes[0], meshctl(), "service", "ls", "-q"); services != "" {
		m.t.Fatalf("a plain up created the services %q, want none", services)
	}
}

func (m *move) failTakeOver() {
	before := m.compose.started("web")
	m.mesh.save("broken.yaml", `services: {web: {command: "false"}}`)
	r := m.mesh.compose("-f", "compose.yaml", "-f", "broken.yaml", "up", "--take-over")
	if r.status <= 0 || m.compose.started("web") == before {
		m.t.Fatalf("want a broken take-over to stop web and then fail, got %v", r)
	}
	m.check("after a failed take-over", m.compose)
}

// undisturbed checks that an action neither starts nor ends a container of the project, not even for a moment.
func (m *move) undisturbed(what string, action func()) {
	now := func() string { return time.Now().Format(time.RFC3339Nano) }
	began, server := now(), m.mesh.nodes[0]
	action()
	events := m.mesh.site.run(server.Name, "", server.Engine, "docker", "events", "--since", began, "--until", now(),
		"-f", "label=test", "-f", "event=start", "-f", "event=die", "--format", "{{.Action}} {{.Actor.Attributes.name}}").must(m.t)
	if events != "" {
		m.t.Fatalf("want no events from %s, got:\n%s", what, events)
	}
}

func (m *move) write(s side) {
	m.t.Helper()
	row := fmt.Sprint("row", len(m.rows)+1)
	m.rows = append(m.rows, row)
	for service := range m.images {
		s.compose("exec", "-T", service, "/entrypoint", "add", row).must(m.t)
	}
}

// check waits until each service has one container, which belongs to a side and has all rows, and until the site serves.
func (m *move) check(when string, s side) {
	m.t.Helper()
	for service, image := range m.images {
		script := "/entrypoint rows"
		if image == "store:1" {
			script += " >/dev/null && cat /data/queue@$(hostname)"
		}
		patiently().NoError(m.t, service+" "+when, func() error {
			if all := s.instances(service); len(all) != 1 {
				return fmt.Errorf("%d containers run, want 1", len(all))
			}
			if r := s.compose("exec", "-T", service, "sh", "-c", script); !slices.Equal(strings.Fields(r.stdout), m.rows) {
				return fmt.Errorf("want the rows %q, got %v", m.rows, r)
			}
			return nil
		})
	}
	patiently().True(m.t, "the site serves "+when, func() bool { return strings.Contains(s.site.get(s.nodes[0], 8080, "/?rest_route=/"), "Blog") })
}

// TestGrowAndGoBack follows the README: a take-over, a second server, a move of a volume, and the way back.
func TestGrowAndGoBack(t *testing.T) {
	s := newSite(t, 2)
	s.load("store:1")
	first, second := s.nodes[0], s.nodes[1]
	m := &move{t: t, compose: side{s, s.nodes, byCompose, "blog"}, mesh: side{s, s.nodes, inPlace, "blog"}}
	m.images = map[string]string{"db": "store:1", "queue": "store:1"}
	m.compose.save("compose.yaml", smallProject)
	m.compose.up().must(t)
	m.write(m.compose)
	m.mesh.up("--take-over").must(t)
	s.join(s.nodes[1:])

	for _, to := range []node{second, first} {
		s.on(first, meshctl(), "volume", "move", "blog_queue", "--to", to.Name)
		m.check("after the move to "+to.Name, m.mesh)
		if at := s.on(first, meshctl(), "service", "ps", "-f", "desired-state=running", "--format", "{{.Node}}", "blog_queue"); at != to.Name {
			t.Fatalf("queue runs on %q, want %s", at, to.Name)
		}
		m.write(m.mesh)
	}

	m.mesh.compose("down").must(t)
	m.compose.compose("up", "-d").must(t)
	m.check("back under Compose", m.compose)
}
