package dashboard

import (
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// problemOf returns the problem of an object, or an empty one.
func (s *source) problemOf(key string, after time.Duration) (p Problem) {
	s.store.View(func(v *store.View) {
		leader, _ := s.Leader()
		if _, found := (Reader{View: v, Leader: leader, Now: time.Now().Add(after)}).Object(key); found != nil {
			p = *found
		}
	})
	return p
}

// want checks the level, and that Message and Advice contain the given substrings, which are separated by "|".
func (p Problem) want(t *testing.T, level Level, says, advice string) {
	t.Helper()
	if p.Level != level {
		t.Errorf("level %q, want %q: %+v", p.Level, level, p)
	}
	for text, parts := range map[string]string{p.Message: says, p.Advice: advice} {
		for part := range strings.SplitSeq(parts, "|") {
			if !strings.Contains(text, part) {
				t.Errorf("%q is missing in %q", part, text)
			}
		}
	}
}

// The errors are those that engines, agents and the scheduler report.
func TestTaskProblems(t *testing.T) {
	for _, c := range []struct {
		state        swarm.TaskState
		err          string
		exit         int
		says, advice string
	}{
		{"pending", "no suitable node (2 nodes not available for new tasks; scheduling constraints not satisfied on 1 node: node.labels.disk==ssd)", 0,
			"No node can run|node.labels.disk==ssd.", "docker node update --label-add disk=ssd NODE|--constraint-rm node.labels.disk==ssd web0"},
		{"pending", "no suitable node (scheduling constraints not satisfied on 1 node: node.role==worker)", 0, "node.role==worker", "--constraint-rm OLD"},
		{"pending", "no suitable node (insufficient resources on 3 nodes: the service reserves 64GiB of memory)", 0, "reserves 64GiB of memory", "--reserve-memory"},
		{"pending", "no suitable node (host-mode port already in use on 2 nodes: 80/tcp by service shop)", 0, "80/tcp by service shop", "--publish-rm 8000 --publish-add mode=host,published=PORT,target=8000 web0"},
		{"pending", "no suitable node (3 nodes not available for new tasks)", 0, "3 nodes not available", "meshctl task explain"},
		{"pending", "no suitable node (volume data is on node n2, which is down; bring the node back, or start with an empty volume: meshctl volume release data)", 0,
			"waits for its data: volume data is on node n2, which is down.", "Bring the node back|`meshctl volume release data`"},
		{"rejected", "No such image: ngnix:1: pull access denied for ngnix, repository does not exist or may require 'docker login': denied: requested access to the resource is denied (--with-registry-auth passes credentials on)", 0,
			"image nginx:1|needs a login", "--with-registry-auth"},
		{"rejected", "No such image: nginx:nope: manifest for nginx:nope not found: manifest unknown: manifest unknown", 0, "nginx:1 does not exist", "docker service update --image"},
		{"rejected", `No such image: nginx:nope: failed to resolve reference "nginx:nope": nginx:nope: not found`, 0, "nginx:1 does not exist", "docker service update --image"},
		{"failed", `error during container init: exec: "/app": stat /app: no such file or directory`, 0, "has no program", "--entrypoint"},
		{"preparing", "No such image: nginx:1: registry docker.io has not responded within 12s", 0, "Node host0 does not have the image nginx:1, and cannot reach its registry: registry docker.io has not responded within 12s.", "docker load"},
		{"rejected", "cannot pull image nginx:1: unexpected EOF", 0, "Node host0 cannot get the image nginx:1: unexpected EOF.", "docker pull nginx:1"},
		{"rejected", "port 8080/tcp is in use on this node by nginx (1234)", 0, "Port 8080/tcp is in use on node host0 by nginx (1234).", "publish another port"},
		{"failed", "starting container failed: driver failed programming external connectivity: Bind for 0.0.0.0:80 failed: port is already allocated", 0, "taken on node host0|port is already allocated.", "--publish-add"},
		{"failed", "dockerexec: unhealthy container: exit code 7, curl: (7) refused", 0, "health check fails|curl: (7) refused", "--health-start-period"},
		{"failed", "task: non-zero exit (143): dockerexec: unhealthy container: exit code 1, out of memory", 143, "health check fails", "docker service logs web0"},
		{"failed", "task: non-zero exit (137): out of memory", 137, "limit of 64MiB", "--limit-memory 128M web0"},
		{"failed", "task: non-zero exit (137)", 137, "was killed", "dmesg"},
		{"failed", `starting container failed: OCI runtime create failed: exec: "nope": executable file not found in $PATH: unknown`, 127, `no program "nope -x"`, "--args"},
		{"failed", "starting container failed: exec /bin/app: exec format error", 0, "another kind of processor", "--constraint-add"},
		{"rejected", `invalid mount config for type "bind": bind source path does not exist: /data`, 0, "does not exist on node host0: /data.", "volume"},
		{"rejected", "secret password no longer exists", 0, "Secret password no longer exists", "--secret-add"},
		{"failed", "task: non-zero exit (3)", 3, "exits with code 3", "docker service logs --tail 50 web0"},
		{"complete", "", 0, "exits by itself", "replicated-job"},
		{"complete", tasklife.LocalImage + ": dial tcp", 0, "exits by itself", "replicated-job"},
		{"failed", "run `this`", 0, "Run 'this'.", "docker service ps"},
		{"failed", "something else", 0, "Something else.", "docker service ps --no-trunc web0"},
	} {
		s := newSource(t, 1, 1, 1)
		task := runningTask(0, 0, 1, 0)
		task.Status.State, task.Status.Err = c.state, c.err
		if c.state == swarm.TaskStatePending {
			task.NodeID = ""
		}
		task.Status.ContainerStatus = &swarm.ContainerStatus{ExitCode: c.exit}
		spec := &store.Spec{ServiceID: "service0", Number: 2}
		spec.Template.ContainerSpec = &swarm.ContainerSpec{Image: "nginx:1@sha256:12", Command: []string{"nope", "-x"}}
		spec.Template.Resources = &swarm.ResourceRequirements{Limits: &swarm.Limit{MemoryBytes: 64 << 20}}
		service := *s.service("service0")
		service.SpecVersion, task.SpecVersion = 2, 2
		service.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{PublishedPort: 80, TargetPort: 8000, PublishMode: swarm.PortConfigPublishModeHost}}}
		s.set(&service, spec, task)
		p := s.problemOf("service/service0", 0)
		p.want(t, LevelError, c.says, c.advice)
		if p.Task != "task0" || p.About != "service/service0" {
			t.Errorf("%s: the problem is %+v", c.err, p)
		}
	}
}

func TestNotesOfPullsAreNoProblems(t *testing.T) {
	for _, note := range []string{tasklife.Pulling + ": 1MB", tasklife.LocalImage + ": dial tcp"} {
		s := newSource(t, 1, 1, 1)
		task := runningTask(0, 0, 0, 0)
		task.Status.State, task.Status.Err = swarm.TaskStatePreparing, note
		s.set(task)
		if p := s.problemOf("service/service0", 0); p.Message != "" {
			t.Errorf("%s: %+v", note, p)
		}
	}
}

// Hostnames and health check output are untrusted, and must not appear as commands in the advice.
func TestOthersDoNotGiveAdvice(t *testing.T) {
	s := newSource(t, 1, 1, 1)
	n := &store.Node{}
	n.ID, n.Description.Hostname, n.Status.State = "node1", "x;reboot", swarm.NodeStateDown
	task := runningTask(0, 0, 0, 0)
	task.Status.State, task.Status.Err = swarm.TaskStateFailed, "dockerexec: unhealthy container: run `reboot`"
	s.set(n, task)
	if p := s.problemOf("node/node1", 0); strings.Contains(p.Advice, "reboot") || !strings.Contains(p.Advice, "docker node rm node1") {
		t.Errorf("a node is called %s: %s", n.Hostname(), p.Advice)
	}
	if p := s.problemOf("service/service0", 0); !strings.Contains(p.Message, "run 'reboot'") || strings.Contains(p.Advice, "reboot") {
		t.Errorf("%+v", p)
	}
}

// A problem clears when a running task replaces the failed one, unless the failures repeat.
func TestReplacedTasks(t *testing.T) {
	s := newSource(t, 2, 1, 2)
	fail := func(number int) {
		task := runningTask(number, 0, 1, 0)
		task.Status.State, task.Status.Err, task.DesiredState = swarm.TaskStateFailed, "task: non-zero exit (1)", swarm.TaskStateShutdown
		task.Status.ContainerStatus = &swarm.ContainerStatus{ExitCode: 1}
		s.set(task)
	}
	fail(10)
	if p := s.problemOf("service/service0", 0); p.Message != "" {
		t.Errorf("a task was replaced: %+v", p)
	}
	fail(11)
	fail(12)
	s.problemOf("service/service0", 0).want(t, LevelWarning, "code 1.|3 times", "docker service logs")
	if p := s.problemOf("service/service0", 2*crashWindow); p.Message != "" {
		t.Errorf("long after the failures: %+v", p)
	}
	fail(0) // the currently running task
	s.problemOf("service/service0", 0).want(t, LevelError, "4 times|restart policy allows no further attempt", "docker service update --force web0")
	waiting := runningTask(13, 0, 1, 0)
	waiting.Status.State, waiting.DesiredState = swarm.TaskStateAssigned, swarm.TaskStateReady
	s.set(waiting)
	if p := s.problemOf("service/service0", 0); p.Level != LevelError || strings.Contains(p.Message, "restart policy") {
		t.Errorf("before the next attempt: %+v", p)
	}
	// A service update discards the failures of the previous version.
	service := *s.service("service0")
	service.SpecVersion = 2
	next := runningTask(20, 0, 1, 0)
	next.SpecVersion, next.Status.State = 2, swarm.TaskStatePreparing
	s.set(&service, next)
	if p := s.problemOf("service/service0", 0); p.Message != "" {
		t.Errorf("after an update: %+v", p)
	}
	s.problemOf("service/service0", 2*slowStart).want(t, LevelWarning, "host0 is still preparing", "registry")
}

func TestStoppedUpdates(t *testing.T) {
	s := newSource(t, 1, 1, 1)
	for _, tt := range []struct {
		state   swarm.UpdateState
		message string
		want    Level
	}{
		{swarm.UpdateStatePaused, "update paused due to failure", LevelError},
		{swarm.UpdateStateRollbackCompleted, "rollback completed: update rolled back due to failure", LevelWarning},
		{swarm.UpdateStateRollbackCompleted, "rollback completed", ""}, // manual rollback
		{swarm.UpdateStateCompleted, "update completed", ""},
		{swarm.UpdateStateUpdating, "update in progress", ""},
	} {
		service := *s.service("service0")
		service.UpdateStatus = &swarm.UpdateStatus{State: tt.state, Message: tt.message}
		s.set(&service)
		if p := s.problemOf("service/service0", 0); p.Level != tt.want || tt.want != "" && !strings.Contains(p.Message, "due to failure") {
			t.Errorf("%s: %+v", tt.message, p)
		}
	}
}

func TestNodeAndClusterProblems(t *testing.T) {
	s := newSource(t, 5, 1, 1)
	for _, key := range []string{"cluster", "node/node0", "node/node4"} {
		if p := s.problemOf(key, 0); p.Message != "" {
			t.Errorf("%s: %+v", key, p)
		}
	}
	change := func(id string, fn func(*store.Node)) {
		var n store.Node
		s.store.View(func(v *store.View) { n = *v.Node(id) })
		fn(&n)
		s.set(&n)
	}
	change("node4", func(n *store.Node) { n.Status.State = swarm.NodeStateDown })
	s.problemOf("node/node4", 0).want(t, LevelError, "is down", "systemctl status meshd|docker node rm host4")
	change("node4", func(n *store.Node) { n.Stopping = true })
	s.problemOf("node/node4", 0).want(t, LevelWarning, "was shut down", "Start it")
	change("node3", func(n *store.Node) { n.Spec.Availability = swarm.NodeAvailabilityDrain })
	s.problemOf("node/node3", 0).want(t, LevelWarning, "is drained", "docker node update --availability active host3")
	change("node1", func(n *store.Node) { n.Status.State = swarm.NodeStateDown })
	s.problemOf("node/node1", 0).want(t, LevelError, "is down", "docker node demote host1")
	s.problemOf("cluster", 0).want(t, LevelWarning, "1 of 3 managers are unreachable.", "Bring them back")
	s.leaderless = true
	s.problemOf("cluster", 0).want(t, LevelError, "no leader", "Bring managers back")
	s.leaderless = false
	change("node2", func(n *store.Node) { n.ManagerStatus = nil })
	change("node1", func(n *store.Node) { n.ManagerStatus = nil })
	s.problemOf("cluster", 0).want(t, LevelWarning, "only one manager", "docker node promote")
}

func TestLabelProblems(t *testing.T) {
	s := newSource(t, 1, 1, 1)
	service := *s.service("service0")
	service.Spec.Labels = map[string]string{"mesh.publsh": "lo"}
	network := &store.Network{}
	network.ID, network.Spec.Name, network.Spec.Labels = "back", "back", map[string]string{"mesh.publish": "lo"}
	s.set(&service, network)
	s.problemOf("network/back", 0).want(t, LevelWarning, "no effect on a network", "deploy.labels")
	s.problemOf("service/service0", 0).want(t, LevelWarning, "mesh.publsh", "mesh.publish")

	task := runningTask(0, 0, 1, 0)
	task.Status.State, task.Status.ContainerStatus = swarm.TaskStateFailed, &swarm.ContainerStatus{ContainerID: "c", ExitCode: 1}
	s.set(task)
	if p := s.problemOf("service/service0", 0); !p.Logs || len(p.Also) != 1 || !strings.Contains(p.Also[0], "mesh.publish") {
		t.Errorf("got %+v, want a crash with logs, and the misspelled label", p)
	}
}

func TestWaitBecomesAProblem(t *testing.T) {
	s, task := newSource(t, 1, 1, 1), runningTask(0, 0, 0, 0)
	task.Status.State, task.Status.Err = swarm.TaskStateReady, tasklife.WaitingFor+"`x` to stop: it still has volume data"
	s.set(task)
	s.problemOf("service/service0", 0).want(t, "", "", "")
	s.problemOf("service/service0", time.Minute).want(t, LevelError, "host0|'x'|it still has volume data.", "starts by itself")
}
