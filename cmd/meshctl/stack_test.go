package main

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

// shop runs meshctl against the real API, in a folder with a stack file.
type shop struct {
	*apitest.Rig
	t *testing.T
}

const shopFile = `
services:
  web:
    image: web:1
    environment: {MODE: plain, DB_PASSWORD: hunter1, COPY: first-secret}
    ports: ["8080:80"]
    configs: [conf]
    secrets: [key]
    deploy:
      replicas: 2
      update_config: {delay: 1h}
      labels: {mesh.http.host: a.example.com, mesh.vip: 10.9.0.50}
  cache:
    image: cache:1
networks:
  default: {ipam: {config: [{subnet: 10.9.0.0/24}]}}
configs:
  conf: {content: first-config}
secrets:
  key: {environment: KEY}
`

func newShop(t *testing.T) shop {
	s := shop{apitest.New(t), t}
	t.Setenv(client.EnvOverrideHost, "unix://"+s.Socket)
	t.Setenv("KEY", "first-secret")
	t.Chdir(t.TempDir())
	s.edit()
	return s
}

// runningShop returns a deployed shop with tasks on node1.
func runningShop(t *testing.T) shop {
	s := newShop(t)
	s.want(0, "deploy")
	web := s.Control.Service("shop_web")
	s.Create(membertest.RunningTask(web, 1), membertest.RunningTask(web, 2), membertest.RunningTask(s.Control.Service("shop_cache"), 1))
	return s
}

// edit writes shopFile with replacements.
func (s shop) edit(oldNew ...string) {
	if err := os.WriteFile("stack.yaml", []byte(strings.NewReplacer(oldNew...).Replace(shopFile)), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

// want runs a stack command, and checks its status and output. Texts that begin with "!" must be absent.
func (s shop) want(status int, command string, texts ...string) {
	s.t.Helper()
	if strings.HasPrefix(command, "d") {
		command += " --resolve-image never -c stack.yaml shop"
	}
	s.wantOf(status, "stack "+command, texts...)
}

// wantOf is like want, for any command.
func (s shop) wantOf(status int, command string, texts ...string) {
	s.t.Helper()
	out, errs, err := meshctlHere(s.t, "", strings.Fields(command)...)
	out += errs + errorText(err)
	if exitCode(err) != status {
		s.t.Fatalf("%s: status %d, want %d:\n%s", command, exitCode(err), status, out)
	}
	for _, text := range texts {
		if text, absent := strings.CutPrefix(text, "!"); strings.Contains(out, text) == absent {
			s.t.Errorf("%s: contains %q is %v:\n%s", command, text, absent, out)
		}
	}
}

// frozen returns a check that nothing was stored meanwhile.
func (s shop) frozen() func() {
	before := s.Control.Store().Changed()
	return func() {
		if now := s.Control.Store().Changed(); now != before {
			s.t.Errorf("the store went from index %d to %d", before, now)
		}
	}
}

func TestStackDiff(t *testing.T) {
	s := runningShop(t)
	defer s.frozen()()
	s.want(0, "diff", "No changes.", "!Updating", "!--detach")
	for _, c := range []struct{ old, new, want string }{
		{"web:1", "web:2", "~ Image: web:1 -> web:2|replaces 2 tasks: shop_web.1 on node1, shop_web.2 on node1|!shop_cache"},
		{"plain", "fancy", "~ Env.MODE: (hidden) -> (hidden)|!plain|!fancy"},
		{"mesh.vip", `note: "\e[2J", mesh.vip`, `Labels.note: \x1b[2J`},
		{"8080", "9090", "~ Port: 8080:80/tcp ingress -> 9090:80/tcp ingress|!replaces"},
		{"a.example", "b.example", "~ Host name: a.example.com -> b.example.com"},
		{"replicas: 2", "replicas: 0", "Replicas: 2 -> 0|stops 2 tasks"},
		{"replicas: 2", "replicas: 600", "starts 2|cannot place 3|!replaces"}, // the subnet is too small
		{"replicas: 2", "replicas: 3\n      placement: {max_replicas_per_node: 1}", "cannot place 1 task: no suitable node"},
		{"cache:1", "cache:1\n    deploy: {placement: {constraints: [node.labels.a==b]}}", "cannot place 1 task|!replaces|!stops"},
		{"cache:1", "cache:2\n    deploy: {labels: {mesh.after: web, mesh.pre-start: x}}", "first waits for web|runs its pre-start hook|replaces 1 task"},
		{"  cache:", "  other:", "remove service shop_cache|stops 1 task|create service shop_other|starts 1 task"},
		{"first-config", "second-config", "update config shop_conf|gets the changed content of shop_conf|replaces 2 tasks|!-config"},
	} {
		s.edit(c.old, c.new)
		s.want(2, "diff --prune", strings.Split(c.want, "|")...)
	}
	s.edit("first-config", "second-config", "mesh.vip", "mesh.reload: SIGHUP, mesh.vip")
	s.want(2, "diff", "reloads 2 tasks", "!replaces")
	t.Setenv("KEY", "second-secret")
	s.edit("hunter1", "hunter2", "first-secret", "second-secret", "plain", "'db://me:hunter3@db'")
	s.want(2, "deploy --dry-run --detach=false", "update secret shop_key", "Env.DB_PASSWORD: (hidden)", "!hunter", "!-secret")
}

func TestRefusedStackChangesNothing(t *testing.T) {
	s := newShop(t)
	defer s.frozen()()
	s.want(2, "diff", "create network shop_default", "create secret shop_key", "+ Host name: a.example.com", "starts 2 tasks")
	s.edit("cache:1", "cache:1\n    ports: ['8080:80']")
	s.want(1, "deploy", "already in use", "The stack was not changed.")
	s.edit("{ipam", "{driver: bridge, ipam")
	s.want(1, "diff", "cannot be used with services")
	s.want(1, "history shop", "stack shop not found")
	s.want(1, "history ../shop", "invalid stack name")
	s.want(1, "rollback shop 0", "not the number of a deploy")
}

func TestStackRollback(t *testing.T) {
	s := runningShop(t)
	s.want(0, "deploy")
	s.want(1, "rollback -d shop", "no earlier deploy")
	t.Setenv("KEY", "second-secret")
	s.edit("web:1", "web:2", "first-config", "second-config", "  cache:", "  other:")
	s.want(0, "deploy --prune")
	s.want(2, "rollback --dry-run shop", "to deploy 1", "web:2 -> web:1")
	s.want(0, "diff --prune")
	s.want(0, "rollback -d shop", "create service shop_cache", "remove service shop_other", "update config shop_conf", "update secret shop_key")
	s.want(0, "history shop", "@node1", "cache, conf, key, other, web", "rollback to 1", "!\n4 ")
	s.want(0, "history --format json shop", `"shop_web":"web:2"`)
	t.Setenv("KEY", "first-secret")
	s.edit()
	s.want(0, "diff --prune")

	s.edit("configs: [conf]", "")
	s.want(0, "deploy")
	s.Do(http.MethodDelete, "/configs/shop_conf", nil).Want(http.StatusNoContent, "")
	defer s.frozen()()
	s.want(1, "rollback shop 2", "nothing was changed", "config not found: shop_conf")
	s.want(1, "rollback shop 9", "no deploy 9")
}

func TestStackRollbackSkipsDeploysThatNeverRan(t *testing.T) {
	s := runningShop(t)
	for _, image := range []string{"web:2", "web:3"} {
		s.edit("web:1", image, "mesh.vip", "mesh.pre-start: migrate, mesh.vip")
		s.want(0, "deploy")
	}
	s.want(0, "history shop", "not rolled out")
	s.want(1, "rollback -d shop 2", "would skip its hooks")
	s.want(0, "rollback -d shop", "web:3 -> web:1")
}

func TestStackRollbackDoesNotSkipAJob(t *testing.T) {
	s := runningShop(t)
	s.edit("web:1", "web:2", "mesh.vip", "mesh.after: 'job:completed', mesh.vip", "  cache:", "  job:\n    deploy: {mode: replicated-job}")
	s.want(0, "deploy")
	s.want(0, "rollback -d shop")
	s.want(1, "rollback -d shop 2", "would skip its hooks")
}

func TestStackRollbackAfterThatOfAService(t *testing.T) {
	s := runningShop(t)
	s.edit("first-config", "second-config")
	s.want(0, "deploy")
	web := s.Control.Service("shop_web")
	s.Do(http.MethodPost, fmt.Sprint("/services/shop_web/update?rollback=previous&version=", web.Version.Index), web.Spec).Want(http.StatusOK, "")
	s.want(0, "rollback -d shop 2", "gets the changed content of shop_conf")
	s.want(0, "diff")
}

func TestStackRollbackOfAServiceThatWasNotSent(t *testing.T) {
	s := runningShop(t)
	s.edit("cache:1", "cache:1\n    configs: [conf]")
	s.want(0, "deploy")
	s.edit("first-config", "second-config", "  cache:\n    image: cache:1\n", "")
	s.want(0, "deploy")
	s.edit("first-config", "second-config", "cache:1", "cache:2\n    configs: [conf]")
	s.want(0, "deploy")
	s.want(0, "rollback -d shop", "cache:2 -> cache:1", "!changed content")
}

func TestStackThatSendsAConfigTwice(t *testing.T) {
	s := newShop(t)
	s.edit("  conf:", "  again: {name: shop_conf, content: first-config}\n  conf:", "[conf]", "[conf, again]")
	t.Setenv(client.EnvOverrideHost, "unix://"+string(clitest.Daemon(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/commit") { // after any write, the draft's versions differ from the cluster's
			s.Change(func(tx *store.Tx) error { tx.Update(new(*tx.Cluster())); return nil })
		}
		s.Server.ServeHTTP(w, r)
	})))
	s.want(0, "deploy")
	s.want(0, "deploy")
}

func TestStackSaysThatItUndoesARotation(t *testing.T) {
	s := runningShop(t)
	_, errs, err := meshctlHere(t, "rotated", "secret", "update", "--detach", "shop_key", "-")
	if err != nil || !strings.Contains(errs, "the next deploy of stack shop replaces") {
		t.Fatalf("secret update: %v, %q; want a warning", err, errs)
	}
	s.want(0, "deploy", "Updated secret shop_key", "!Updated config")
	s.want(0, "deploy", "!Updated")
}

func TestStackDiffHidesQuotedAndEarlierSecrets(t *testing.T) {
	s := runningShop(t)
	t.Setenv("KEY", `odd"&\value`)
	s.want(0, "deploy")
	s.edit("COPY: first-secret", "COPY: gone", "image: cache:1", `image: cache:1
    command: [-a, "${KEY}"]
    volumes: [{type: tmpfs, target: "/${KEY}"}]`)
	s.want(2, "diff", "Env.COPY", "Args", "Mounts", "!first-secret", "!odd")
}

func TestStackWithEmptyFiles(t *testing.T) {
	s := runningShop(t)
	if err := os.WriteFile("empty", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	s.edit("content: first-config", "file: empty", "environment: KEY", "file: empty")
	s.want(0, "diff", "No changes.", "config shop_conf keeps its data", "secret shop_key keeps its data")
}

func TestStackRollbackMovesAPort(t *testing.T) {
	s := runningShop(t)
	s.edit(`ports: ["8080:80"]`, "")
	s.want(0, "deploy")
	s.edit(`ports: ["8080:80"]`, "", "cache:1", "cache:1\n    ports: ['8080:80']")
	s.want(0, "deploy")
	s.want(0, "rollback -d shop 1", "+ Port", "- Port")
	s.want(0, "rollback -d shop 3", "+ Port", "- Port")
}

func TestStackOnADaemonWithoutDrafts(t *testing.T) {
	s := newShop(t)
	t.Setenv(client.EnvOverrideHost, "unix://"+string(clitest.Daemon(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/mesh/") {
			http.Error(w, `{"message":"page not found"}`, http.StatusNotFound)
			return
		}
		s.Server.ServeHTTP(w, r)
	})))
	s.want(1, "diff", "own socket")
	s.want(0, "deploy", "Creating service shop_web")
	s.want(0, "ls", "shop")
}

func TestDraftLosesAgainstAnotherChange(t *testing.T) {
	s := runningShop(t)
	draft := report.DraftsPath + apitest.Decode[report.Draft](s.Do(http.MethodPost, report.DraftsPath+"create", `{"Name":"shop"}`)).ID
	web := s.Control.Service("shop_web")
	update := fmt.Sprint("/services/shop_web/update?version=", web.Version.Index)
	s.Do(http.MethodDelete, draft+"/services/shop_cache", nil).Want(http.StatusOK, "")
	s.Do(http.MethodPost, draft+update, web.Spec).Want(http.StatusOK, "")
	s.Do(http.MethodPost, update, web.Spec).Want(http.StatusOK, "")
	defer s.frozen()()
	s.Do(http.MethodPost, draft+"/swarm/leave", nil).Want(http.StatusBadRequest, "cannot be a part of a deploy")
	s.Do(http.MethodPost, draft+"/commit", nil).Want(http.StatusConflict, "another command has changed")
	s.Do(http.MethodPost, draft+"/commit", nil).Want(http.StatusGone, "no longer has this deploy")
}

// For a hook, meshctl also reads the managers' versions during the deploy.
func TestStackWithHook(t *testing.T) {
	s := runningShop(t)
	s.edit("image: web:1", "image: web:2\n    pre_start: [{command: migrate}]")
	s.want(2, "diff", "runs its pre-start hook")
	s.want(0, "deploy")
}
