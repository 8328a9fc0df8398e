package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/stopped"
	"github.com/meshd/meshd/orchestrator/store"
)

// wantStart runs a command that waits for two new tasks of shop_web, and creates these.
func (s shop) wantStart(command string, texts ...string) {
	s.t.Helper()
	before := s.Control.Service("shop_web")
	go func() {
		if s.Control.Store().Await(s.t.Context(), func(v *store.View) bool { return v.Service(before.ID).SpecVersion != before.SpecVersion }) == nil {
			web := s.Control.Service("shop_web")
			s.Create(membertest.RunningTask(web, 1), membertest.RunningTask(web, 2))
		}
	}()
	s.wantOf(0, command, texts...)
}

func TestComposeStartSendsOnlyFiles(t *testing.T) {
	s := shopWithRegistry(t)
	os.Mkdir("site", 0o700)
	s.saveFiles("site/edited", "1", "site/removed", "1", "site/filled", "", "a", "a", "b", "b")
	s.saveProject(`web: {environment: {A: "1\n2"}, volumes: ['./site:/site:ro', './a:/moved:ro']}`)
	s.wantOf(0, "compose up")
	s.wantOf(0, "service scale -d shop_web=2")
	s.wantOf(0, "compose stop -t 7")
	if spec := s.Control.Service("shop_web").Spec; !stopped.Is(&spec) || *stopped.Grace(spec.Labels) != 7 {
		t.Fatalf("got %v, want it stopped within 7 seconds", spec.Labels)
	}
	os.Remove("site/removed")
	s.saveFiles("site/edited", "2", "site/added", "3", "site/filled", "4")
	s.saveProject("web: {environment: {A: new}, volumes: ['./site:/site:ro', './b:/moved:ro', './b:/new:ro']}")
	s.wantStart("compose start")
	spec := s.Control.Service("shop_web").Spec
	c := spec.TaskTemplate.ContainerSpec
	got := strings.Join(c.Env, " ")
	s.Control.Store().View(func(v *store.View) {
		for _, ref := range c.Secrets {
			got += " " + ref.File.Name + "=" + string(v.Content(ref.SecretID, store.FileVersionsOf(spec.TaskTemplate)[ref.SecretID]).Data)
		}
	})
	if want := "A=1\n2 /moved=a /site/added=3 /site/edited=2 /site/filled=4"; got != want || len(c.Configs) > 0 || *spec.Mode.Replicated.Replicas != 2 {
		t.Errorf("got %q in %+v, want %q and 2 replicas", got, spec, want)
	}
}

func TestOperatorsStopAndRestartProjects(t *testing.T) {
	s := shopWithRegistry(t)
	s.saveFiles("a", "a")
	s.saveProject("web: {volumes: ['./a:/a:ro']}")
	s.wantOf(0, "compose up")
	s.become(access.Operator, "shop")
	s.wantOf(0, "service scale -d shop_web=2")
	s.wantOf(0, "compose stop")
	s.wantStart("compose restart", "keep their deployed content")
	if got := s.Control.Service("shop_web").Spec.Labels; got[label.Stopped] != "" {
		t.Errorf("got %v, want it started", got)
	}
}

func TestComposePullChangesOnlyTheNextUp(t *testing.T) {
	s := shopWithRegistry(t)
	s.become(access.Deployer, "shop")
	s.saveProject("web: {}")
	last := ""
	for i, command := range strings.Fields("up up pull up up") {
		s.wantOf(0, "compose "+command)
		image := s.Control.Service("shop_web").Spec.TaskTemplate.ContainerSpec.Image
		if want := i == 0 || i == 3; (image != last) != want {
			t.Errorf("step %d: got %s after %s, want a change to be %v", i, image, last, want)
		}
		last = image
	}
}

func TestComposeRemovesOnlyWhatIsAsked(t *testing.T) {
	s := shopWithRegistry(t)
	s.saveProject("web: {}", "db: {}", "cache: {}")
	s.wantOf(0, "compose up")
	s.wantOf(0, "service scale -d shop_web=1 shop_db=1")
	s.wantOf(0, "compose rm -f", "No stopped")
	s.wantOf(0, "compose stop web")
	s.wantOf(1, "compose rm", "--force")
	s.wantOf(0, "compose rm -f", "Removing service shop_web", "!shop_db")
	s.wantOf(0, "compose down -t 1 db", "Removing service shop_db", "!shop_cache")
	defer s.frozen()()
	s.wantOf(0, "compose ps -q web")
	s.wantOf(0, "compose stop web")
	s.wantOf(2, "compose --dry-run up")
	s.wantOf(125, "compose up -t 1", "stop_grace_period")
	for command, advice := range map[string]string{
		"start web": "no container", "stop none": "none", "kill -s HUP web": "stop -t 0",
		"--dry-run down": "no dry run", "--dry-run up --no-recreate": "dry-run", "--progress json up": "plain", "cp a b": "SERVICE",
	} {
		s.wantOf(1, "compose "+command, advice)
	}
}

func TestComposeNeverPulls(t *testing.T) {
	s := shopWithRegistry(t)
	id := func(digit string) string { return "sha256:" + strings.Repeat(digit, 64) }
	build := func(digit string, names ...string) {
		s.Engine.Built = map[string]string{}
		for _, name := range append(names, id(digit)) {
			s.Engine.Built[name] = fmt.Sprintf(`{"Id":%q,"RootFS":{"Layers":[%q]}}`, id(digit), digit)
		}
	}
	wantImage := func(command, want string) {
		t.Helper()
		before := len(s.Engine.Requests())
		s.wantOf(0, command, "!pull_policy")
		if got := s.Control.Service("shop_web").Spec.TaskTemplate.ContainerSpec.Image; got != want {
			t.Errorf("%s: got the image %s, want %s", command, got, want)
		}
		if seen := strings.Join(s.Engine.Requests()[before:], "\n"); strings.Contains(seen, "/distribution/") {
			t.Errorf("%s: the registry was asked:\n%s", command, seen)
		}
	}
	s.saveProject("web: {pull_policy: never}")
	s.wantOf(1, "compose up", "image push --cluster pg")
	build("a", "pg:latest")
	wantImage("compose up", "pg:latest@"+id("a"))
	s.Control.Store().View(func(v *store.View) {
		if v.Image("pg@"+id("a")) == nil {
			t.Error("the image is not recorded, so nodes would pull it")
		}
	})
	s.wantOf(0, "compose up --dry-run", "No changes")
	build("b", "pg:latest")
	wantImage("compose up", "pg:latest@"+id("b"))

	// The manager's image may be older than one from the registry.
	s.wantOf(0, "compose up --pull always")
	pulled := fmt.Sprintf("pg:latest@sha256:%064d", 1)
	wantImage("compose up", pulled)

	s.saveProject("web: {image: 'app:2'}")
	s.wantOf(1, "compose up --pull never", "image push --cluster app:2")
	build("c", "app:2")
	wantImage("compose up --pull never", "app:2@"+id("c"))

	s.saveProject("web: {pull_policy: never, image: 'app@" + id("d") + "'}")
	s.wantOf(1, "compose up", "pull policy is never")
	build("e", "app@"+id("d"))
	wantImage("compose up", "app:sha256-"+strings.Repeat("d", 64)+"@"+id("e"))
	s.wantOf(0, "compose up --dry-run", "No changes")
}
