package dashboard

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/test/support/need"
)

// TestOutages compares the pages with the API of three managers, while things go wrong.
func TestOutages(t *testing.T) {
	need.Lab(t)
	need.Full(t)
	s := startScene(t, 3)
	s.deploy("ops")
	chromium := startChromium(t)
	p := newPage(t, chromium, s.dashboard())
	p.see("Everything is all right", "15 tasks running")
	for _, part := range []struct {
		name string
		test func(*scene, *page)
	}{
		{"search in logs", testSearchInLogs}, {"live log", testLiveLog}, {"unmeasured traffic", testUnmeasuredTraffic},
		{"outdated previews", testOutdatedPreviews}, {"changes outside of deploys", testChangesOutsideOfDeploys}, {"files", testFiles},
		{"signing out", func(s *scene, p *page) { testSigningOut(newPage(p.t, chromium, s.team())) }},
		{"drain", testDrain}, {"restart", testRestartOfServingNode}, {"long names", testLongNames}, {"power cut", testPowerCut},
		{"lost quorum", testLostQuorum},
	} {
		t.Run(part.name, func(t *testing.T) { part.test(s, p.sub(t)) })
	}
}

// running returns the tasks that the API reports as running, with the value of a filter.
func (s *scene) running(filter, value string) []swarm.Task {
	s.t.Helper()
	tasks, err := s.api.TaskList(s.t.Context(), client.TaskListOptions{Filters: client.Filters{}.Add(filter, value)})
	if err != nil {
		s.t.Fatal(err)
	}
	return slices.DeleteFunc(tasks.Items, func(t swarm.Task) bool { return t.Status.State != swarm.TaskStateRunning })
}

func (s *scene) node(ref string) swarm.Node {
	s.t.Helper()
	found, err := s.api.NodeInspect(s.t.Context(), ref, client.NodeInspectOptions{})
	if err != nil {
		s.t.Fatal(err)
	}
	return found.Node
}

func (s *scene) service(name string) swarm.Service {
	s.t.Helper()
	found, err := s.api.ServiceInspect(s.t.Context(), name, client.ServiceInspectOptions{})
	if err != nil {
		s.t.Fatal(err)
	}
	return found.Service
}

func (s *scene) cut(node string) {
	s.t.Helper()
	if err := s.lab.Kill(s.t.Context(), node); err != nil {
		s.t.Fatal(err)
	}
}

func (s *scene) boot(node string) {
	s.t.Helper()
	if err := s.lab.Start(s.t.Context(), node); err != nil {
		s.t.Fatal(err)
	}
}

// allPages returns a path for each kind of page.
func (s *scene) allPages() []string {
	paths := strings.Fields("/ map map?as=table services nodes stacks routes networks volumes volumes/ops_data secrets configs " +
		"stacks/ops stacks/ops/deploys stacks/ops/logs stacks/ops/volumes stacks/ops/policy")
	for _, tab := range []string{"", "traffic", "logs", "settings", "network", "history"} {
		paths = append(paths, "services/"+s.service("ops_web").ID+"/"+tab)
	}
	return append(paths, "nodes/"+s.node("node1").ID, "nodes/"+s.node("node3").ID)
}

// goError matches the texts of Go's standard errors, and of the browser's.
var goError = regexp.MustCompile(`context (deadline|canceled)|dial (tcp|unix)|(read|write) (tcp|unix)|i/o timeout|\bEOF\b|Get "|Post "|` +
	`connection (refused|reset)|broken pipe|closed network|net/http|TypeError|Failed to fetch|undefined`)

func (p *page) wantPlainWords() {
	p.t.Helper()
	text := p.eval(`document.body.innerText.replace(document.querySelector(".log")?.innerText ?? "", "")`) // without what tasks have written
	if goError.MatchString(text) {
		p.t.Errorf("the page has the error text %q:\n%s", goError.FindString(text), text)
	}
}

func testDrain(s *scene, p *page) {
	node := s.node(s.running("service", "ops_db")[0].NodeID)
	tasks := len(s.running("node", node.ID))
	p.open("nodes/" + node.ID)
	p.ask("Drain", "1 task will stop without a replacement: ops_agent.")
	p.match("dialog", fmt.Sprintf(`%d tasks? will move to other nodes: .*ops_db\.1`, tasks-1))
	p.confirm("Drain")
	defer s.meshctl("node", "update", "--availability", "active", node.ID)
	p.match(".facts", "draining")
	p.see("Still on this node", "ops_data")
	p.match(".facts", "drained")
	if left := s.running("node", node.ID); len(left) > 0 {
		p.t.Errorf("the node is drained, but %d tasks run there", len(left))
	}
	s.waitForRollout(p.t, "ops_db")
}

func testRestartOfServingNode(s *scene, p *page) {
	p.open("services/" + s.service("ops_ticker").ID + "/logs")
	p.see("tick")
	count := p.eval(`document.querySelector('nav.pages a[href="#/services"]').innerText`)
	partial := p.watch(fmt.Sprintf(`document.querySelector('nav.pages a[href="#/services"]')?.innerText !== %q`, count))
	s.cut("node1")
	p.see("Connection lost", "stale since")
	p.wantPlainWords()
	res, err := http.Get(p.eval("location.origin"))
	if err != nil {
		p.t.Fatal(err)
	}
	defer res.Body.Close()
	if text, _ := io.ReadAll(res.Body); !strings.Contains(string(text), "<h1>No connection") || res.Header.Get("Refresh") == "" {
		p.t.Errorf("a new visit gets %s", text)
	}
	s.boot("node1")
	p.miss("Connection lost")
	last := p.eval(`document.querySelector(".log > div:last-child")?.innerText ?? ""`)
	p.wait("see new lines", `last => !document.querySelector(".failed") &&
		(document.querySelector(".log > div:last-child")?.innerText ?? last) !== last`, last)
	partial("a part of the services")
	p.open("")
	p.see("3 of 3 nodes ready")
}

func testPowerCut(s *scene, p *page) {
	if s.node("node3").ManagerStatus.Leader {
		s.meshctl("node", "demote", "node3")
		s.meshctl("node", "promote", "node3") // first waits until node3 has left raft
	}
	waitFor(p.t, "each node has its agent", func() bool { return len(s.running("service", "ops_agent")) == 3 })
	p.open("")
	p.see("3 of 3 nodes ready", "3 of 3 managers")
	paths := s.allPages()
	wrong := p.watch(`/all right.*2 of 3 nodes/s.test(document.querySelector("header.title").innerText)`)
	s.cut("node3")
	p.match("h1", "node3 does not respond")
	wrong("that all is right without a node")
	p.open("nodes/" + s.node("node3").ID)
	p.match("tr", `ops_agent on node3 (unknown|lost)`)
	if shown := p.eval(`document.querySelector('table[aria-label="Tasks"]').innerText`); strings.Contains(shown, "running") {
		p.t.Errorf("a task of the dead node runs:\n%s", shown)
	}
	for _, path := range paths {
		p.visit(path)
		p.wantPlainWords()
	}
}

// testLostQuorum needs node3 to be down.
func testLostQuorum(s *scene, p *page) {
	paths := s.allPages()
	s.cut("node2")
	p.open("services")
	p.see("This manager has no leader", "stale since")
	for _, path := range paths {
		p.open(path)
		p.drawn()
		p.see("stale since")
		p.wait("see nothing green on "+path, `() => {
			const sample = document.body.appendChild(Object.assign(document.createElement("span"), {className: "mark ok"}))
			const green = getComputedStyle(sample).color
			sample.remove()
			return [...document.querySelectorAll(".mark")].every(mark => getComputedStyle(mark).color !== green)
		}`)
	}
	p.open("services?find=ops_web")
	p.see("ops_web unknown")
	p.open("volumes")
	p.match(".failed", "leader")
	p.wantPlainWords()
	s.boot("node2")
	p.miss("stale since")
	p.see("ops_data")
}
