package main

import (
	"os"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/api/member/membertest"
)

// file writes a stack file with services in YAML's flow style.
func (s shop) file(services ...string) {
	const volumes = `volumes: {data: {}, other: {}, fixed: {name: fixed}, slot: {name: "d{{.Task.Slot}}"}, own: {name: "{{.Service.Name}}-d"}}`
	if err := os.WriteFile("stack.yaml", []byte("services: {"+strings.Join(services, ", ")+"}\n"+volumes), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

func shopOf(t *testing.T, services ...string) shop {
	s := newShop(t)
	s.file(services...)
	s.want(0, "deploy")
	return s
}

func pg(name, volume, deploy string) string {
	return name + ": {image: pg, volumes: ['" + volume + ":/d'], deploy: {" + deploy + "}}"
}

const deployAsStore = "up --resolve-image never -c stack.yaml store"

func TestRenameNeedsPrune(t *testing.T) {
	for _, c := range [][2]string{{"data", ""}, {"data", "replicas: 0"}, {"data", "mode: global"}, {"slot", "replicas: 3"}, {"/srv/pg", ""}} {
		s := shopOf(t, pg("db", c[0], c[1]), "web: {image: web}")
		unchanged := s.frozen()
		for _, name := range []string{"web", "postgres"} {
			s.file(pg(name, c[0], c[1]))
			if name == "postgres" || c[1] != "mode: global" {
				s.want(1, "diff", "--prune")
				s.want(1, "deploy", "--prune", "service rm shop_db", "mesh.volume=shared")
			}
		}
		unchanged()
		s.want(0, "deploy --prune")
		s.want(0, "rollback -d shop", "remove service shop_postgres", "create service shop_db")
	}
}

func TestSharingIsNoRename(t *testing.T) {
	const cron = "cron: {image: pg, command: cron, volumes: ['data:/d']}"
	db := pg("db", "data", "")
	for _, c := range [][2]string{
		{db, db + "," + pg("same", "data", "")},
		{db, pg("b", "data", "labels: {mesh.volume: shared}")},
		{db, pg("b", "data", "mode: replicated-job")},
		{db, "b: {image: pg, volumes: ['data:/d:ro']}"},
		{pg("a", "/var/run/docker.sock", ""), pg("b", "/var/run/docker.sock", "")},
		{pg("a", "data", "placement: {constraints: [node.role==worker]}"), pg("b", "data", "placement: {constraints: [node.role==manager]}")},
	} {
		s := shopOf(t, c[0])
		s.file(c[1])
		s.want(2, "diff", "!cannot place")
		s.want(0, "deploy")
	}
	s := shopOf(t, db, cron)
	s.file(db)
	s.want(0, "deploy")
	s.want(0, "deploy --prune")
	s.want(2, "rollback --dry-run shop", "create service shop_cron", "!cannot place")
}

func TestRenamedStackWithFixedVolume(t *testing.T) {
	s := shopOf(t, pg("db", "fixed", ""))
	s.want(1, deployAsStore, "service rm shop_db", "!--prune")
	s.file("backup: {image: restic, volumes: ['fixed:/d']}")
	s.want(0, deployAsStore)
}

func TestLeftServiceCannotBeScaledUp(t *testing.T) {
	s := shopOf(t, pg("db", "data", "replicas: 0"), pg("postgres", "data", ""))
	s.file(pg("postgres", "data", ""))
	s.want(0, "deploy")
	if _, errs, err := meshctlHere(t, "", "service", "scale", "-d", "shop_db=1"); !strings.Contains(errs+errorText(err), "would both write") {
		t.Errorf("scaling up: %v %s, want a refusal", err, errs)
	}
}

func TestRenameWarnsOfEmptyVolume(t *testing.T) {
	for _, c := range []struct{ mount, volume, next, command, want string }{
		{"data", "shop_data", pg("db", "other", ""), "deploy", `"name: shop_data"`},
		{"data", "shop_data", pg("db", "data", ""), deployAsStore, "!empty"}, // the first stack still has its volume
		{"data", "shop_data", pg("postgres", "other", ""), "deploy --prune", `"name: shop_data"`},
		{"own", "shop_db-d", pg("postgres", "own", ""), "deploy", `"name: shop_db-d"`},
		{"own", "shop_db-d", pg("db", "own", "") + "," + pg("second", "own", ""), "deploy", "!empty"},
		{"data", "shop_data", pg("postgres", "data", "") + "," + pg("second", "other", ""), "deploy --prune", "!empty"},
	} {
		s := shopOf(t, pg("db", c.mount, ""))
		s.Create(membertest.OwnedVolume(c.volume, "shop_db"))
		s.file(c.next)
		s.want(2, c.command+" --dry-run", c.want)
		s.want(0, c.command, c.want)
		s.want(0, c.command, "!empty")
	}
}

func TestRenamedStackWarnsOfEmptyVolume(t *testing.T) {
	s := shopOf(t, pg("db", "data", ""))
	s.Create(membertest.OwnedVolume("shop_data", "shop_db"))
	s.want(0, "rm shop")
	s.want(0, deployAsStore, `"name: shop_data"`)
}
