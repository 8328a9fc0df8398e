package main

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

// saveFiles writes files, given as pairs of name and text.
func (s shop) saveFiles(files ...string) {
	for file := range slices.Chunk(files, 2) {
		if err := os.WriteFile(file[0], []byte(file[1]), 0o600); err != nil {
			s.t.Fatal(err)
		}
	}
}

// saveProject writes a project whose services have no replicas, so that "up" does not wait for tasks.
func (s shop) saveProject(services ...string) {
	text := "name: shop\nvolumes: {data: {}}\nx-base: &base {image: pg, scale: 0}\nservices:\n"
	for _, service := range services {
		text += "  " + strings.Replace(service, "{", "{<<: *base, ", 1) + "\n"
	}
	s.saveFiles("compose.yaml", text)
}

func shopWithRegistry(t *testing.T) shop {
	s := newShop(t)
	var lookups atomic.Int32
	s.Engine.Registry = func(w http.ResponseWriter) { // each lookup finds a newer image
		fmt.Fprintf(w, `{"Descriptor":{"digest":"sha256:%064d"},"Platforms":[{}]}`, lookups.Add(1))
	}
	return s
}

func TestComposeUpReadsFilesOfWindows(t *testing.T) {
	s := shopWithRegistry(t)
	t.Setenv("EMPTY", "from the shell")
	windows := func(text string) string {
		text, _ = unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(strings.ReplaceAll(text, "\n", "\r\n"))
		return text
	}
	s.saveProject(`web: {env_file: [app.env, {path: raw.env, format: raw}], profiles: [on], cpu_shares: 2}`)
	s.saveFiles(".env", windows("export WORD='a$b' # c\nCOMPOSE_PROFILES=on\n"), "app.env", windows("A=\"$WORD\nx\"\nEMPTY=\n"), "raw.env", windows("B='$WORD'\n"),
		"compose.override.yaml", windows("services:\n web:\n  environment: [WORD]\n"))
	os.Mkdir("below", 0o700)
	t.Chdir("below")
	s.wantOf(0, "compose up -d", "compose.yaml:5: services.web.cpu_shares")
	want := []string{"A=a$b\nx", "B='$WORD'", "EMPTY=", "WORD=a$b"}
	if got := s.Control.Service("shop_web").Spec.TaskTemplate.ContainerSpec.Env; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	s.wantOf(0, "compose up --dry-run", "No changes")
	s.wantOf(2, "compose up --dry-run --force-recreate")
	s.wantOf(2, "compose up --dry-run --pull always", "Image")
	s.wantOf(0, "compose config", "WORD: a$$b")
	s.wantOf(0, "compose -p other config --format json", `"name": "other"`)
	s.wantOf(0, "compose --profile off config --services", "!web")
	s.wantOf(0, "compose config --no-interpolate", "app.env")
	defer s.frozen()()
	for _, wrong := range []string{"none", "--scale none=1", "--scale web=-1", "--pull daily", "--build --no-build", "--wait=false"} {
		s.wantOf(1, "compose up "+wrong)
	}
}

func TestComposeUpOfSomeServices(t *testing.T) {
	s := shopWithRegistry(t)
	const mounts = "volumes: ['data:/d', './new:/e', '/srv/pg:/f'], deploy: {placement: {constraints: [node.hostname==node1]}}"
	const db, tool = "db: {" + mounts + "}", "tool: {" + mounts + ", profiles: [tools]}"
	s.saveProject(db, tool, "web: {depends_on: [db]}", "old: {}")
	s.wantOf(2, "compose up --dry-run --no-deps web", "shop_web", "!shop_db")
	s.wantOf(0, "compose up web", "shop_db", "!shop_old")
	s.wantOf(0, "compose up tool old", "!shop_db")
	if got := s.Control.Service("shop_tool").Succeeds; len(got) > 0 {
		t.Errorf("tool succeeds %v, want it to share the volume", got)
	}
	s.saveProject(db, tool, "web: {}")
	s.wantOf(0, "compose up", "--remove-orphans: shop_old\n", "!Removing")
	s.wantOf(0, "compose up --remove-orphans web", "Removing service shop_old", "!shop_db", "!shop_tool")
	s.saveProject("db: {}", "new"+db, tool)
	s.wantOf(1, "compose up newdb", "two writers")
	s.saveProject("new"+db, tool)
	s.wantOf(1, "compose up", "deploy with --remove-orphans", "!--prune")
	s.wantOf(0, "compose up --remove-orphans")
}

func TestComposeUpKeepsTheNumberOfReplicas(t *testing.T) {
	s := shopWithRegistry(t)
	s.saveFiles("compose.yaml", "name: shop\nservices: {web: {image: pg}}")
	for _, step := range []struct {
		flags string
		want  uint64
	}{{"--scale web=3", 3}, {"", 3}, {"--scale web=0", 0}, {"", 1}} {
		s.wantOf(int(min(step.want, 1)), strings.TrimSpace("compose up --wait-timeout 1 "+step.flags)) // no task runs here
		if got := *s.Control.Service("shop_web").Spec.Mode.Replicated.Replicas; got != step.want {
			t.Fatalf("up %s: %d replicas, want %d", step.flags, got, step.want)
		}
	}
}

func TestStackDeployNamesCompose(t *testing.T) {
	s := shopWithRegistry(t)
	s.want(2, "diff", "!compose up")
	s.saveProject("web: {env_file: app.env, container_name: www, volumes: ['./d:/d'], user: '${WHO:-1}'}")
	s.saveFiles(".env", "WHO=2", "app.env", `A="b"`, "compose.override.yml", "")
	const up = "up --resolve-image never -c compose.yaml shop"
	s.want(1, up, "does not read .env: export WHO")
	t.Setenv("WHO", "")
	s.want(0, up, "meshctl compose up", "compose.override.yml", "app.env", "relative bind", "ignores container_name")
}

func TestUnlimitedRestartsAreOneVersion(t *testing.T) {
	s := shopOf(t, "web: {image: web, restart: on-failure}")
	for _, policy := range []string{"0", "3"} {
		s.file("web: {image: web, deploy: {restart_policy: {condition: on-failure, max_attempts: " + policy + "}}}")
		s.want(0, "deploy")
		if got := s.Control.Service("shop_web").SpecVersion; (got == 1) != (policy == "0") {
			t.Errorf("%s attempts: got version %d", policy, got)
		}
	}
}

func TestComposeUpKeepsTheConstraintOfRelease07(t *testing.T) {
	const former = "engine.labels.mesh.capability!=2"
	s := shopWithRegistry(t)
	s.saveProject(`web: {volumes: ["./run.sh:/run.sh:ro"], deploy: {placement: {constraints: [node.role==manager]}}}`)
	if err := os.WriteFile("run.sh", []byte("#!/bin/sh\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	s.wantOf(0, "compose up -d")
	if got := s.Control.Service("shop_web").Spec.TaskTemplate.Placement.Constraints; slices.Contains(got, former) {
		t.Errorf("a new service has the constraints %q", got)
	}
	s.wantOf(0, "service update --detach --no-resolve-image --constraint-add "+former+" shop_web")
	s.wantOf(0, "compose up --dry-run", "No changes")
}
