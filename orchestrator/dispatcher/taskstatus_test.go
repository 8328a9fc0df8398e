package dispatcher

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	networktypes "github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// call sends a request of a node to a handler, and returns the status code and body of the
// response.
func call(t *testing.T, handler http.HandlerFunc, node string, in any) (int, string) {
	t.Helper()
	body, err := json.Marshal(in)
	if err != nil {
		t.Fatal(err)
	}
	return callText(t, handler, node, body)
}

// callText is call with an encoded request.
func callText(t *testing.T, handler http.HandlerFunc, node string, body []byte) (int, string) {
	t.Helper()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", bytes.NewReader(body))
	w := httptest.NewRecorder()
	handler(w, r.WithContext(rpc.WithPeer(r.Context(), certs.Identity{NodeID: node, Role: certs.RoleWorker})))
	return w.Code, w.Body.String()
}

func TestStatusIsLimited(t *testing.T) {
	w := newTestCluster(t)
	ports := []swarm.PortConfig{{Protocol: "tcp", TargetPort: 81, PublishedPort: 8081, PublishMode: swarm.PortConfigPublishModeHost}}
	for _, id := range []string{"given", "old"} {
		one := dispatchertest.Task(id, "web", "n1", 9, swarm.TaskStateAssigned)
		if id == "given" {
			one.Status.PortStatus.Ports = ports
		}
		w.Add(one)
	}
	d := w.start(Config{})
	var all []swarm.PortConfig
	for p := range 2768 {
		all = append(all, swarm.PortConfig{Protocol: "tcp", PublishedPort: uint32(30000 + p), PublishMode: swarm.PortConfigPublishModeHost})
	}
	status := swarm.TaskStatus{
		State: swarm.TaskStateRunning, Timestamp: time.Now().Add(1000 * time.Hour), Message: strings.Repeat("é", 1<<19), Err: strings.Repeat("e", 1<<19),
		ContainerStatus: &swarm.ContainerStatus{ContainerID: strings.Repeat("c", 1<<19)}, PortStatus: swarm.PortStatus{Ports: all},
	}
	for _, id := range []string{"given", "old"} {
		code, text := call(t, rpc.Handler(d.handleStatus), "n1", protocol.StatusReport{Updates: []protocol.StatusUpdate{{TaskID: id, Status: status}}})
		if code != http.StatusOK {
			t.Fatalf("%d: %s", code, text)
		}
		got := w.Task(id).Status
		if len(got.Message) > protocol.MaxStatusText || len(got.Err) > protocol.MaxStatusText || len(got.ContainerStatus.ContainerID) > protocol.MaxName {
			t.Errorf("stored texts have %d, %d and %d bytes", len(got.Message), len(got.Err), len(got.ContainerStatus.ContainerID))
		}
		if got.Timestamp.After(time.Now()) {
			t.Errorf("timestamp %v is in the future", got.Timestamp)
		}
		if len(got.PortStatus.Ports) > 1 || id == "given" && got.PortStatus.Ports[0] != ports[0] {
			t.Errorf("%d reported ports were stored", len(got.PortStatus.Ports))
		}
		before := w.Index()
		call(t, rpc.Handler(d.handleStatus), "n1", protocol.StatusReport{Updates: []protocol.StatusUpdate{{TaskID: id, Status: status}}})
		if w.Index() != before {
			t.Error("the same report changed the store")
		}
	}
	// For a task that an earlier version scheduled, the reported ports that its service publishes
	// are stored.
	w.Add(dispatchertest.Task("earlier", "web", "n1", 10, swarm.TaskStateAssigned))
	w.Change(func(tx *store.Tx) {
		s := *tx.Service("web")
		s.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: ports}
		tx.Update(&s)
	})
	reported := ports[0]
	reported.Protocol = networktypes.IPProtocol(strings.Repeat("x", 1<<10)) // only the port itself is taken from the node
	status.PortStatus.Ports = []swarm.PortConfig{reported}
	call(t, rpc.Handler(d.handleStatus), "n1", protocol.StatusReport{Updates: []protocol.StatusUpdate{{TaskID: "earlier", Status: status}}})
	if got := w.Task("earlier").Status.PortStatus.Ports; len(got) != 1 || got[0] != ports[0] {
		t.Errorf("ports of a task that an earlier version scheduled: %v", got)
	}
}

// encoding/json decodes some times that it cannot encode. If one was stored, no manager could write
// a snapshot, and clients could not list tasks.
func TestStoredTimestampsCanBeEncoded(t *testing.T) {
	w := newTestCluster(t)
	w.Add(dispatchertest.Task("t", "web", "n1", 9, swarm.TaskStateAssigned))
	d := w.start(Config{})
	for i, at := range []string{"2020-01-02T03:04:05+24:00", "0000-01-01T00:00:00+23:59", "9999-12-31T23:59:59-23:59"} {
		report := fmt.Sprintf(`{"Updates":[{"TaskID":"t","Status":{"State":"running","Message":"%d","Timestamp":"%s"}}]}`, i, at)
		if code, text := callText(t, rpc.Handler(d.handleStatus), "n1", []byte(report)); code != http.StatusOK {
			t.Fatalf("%d: %s", code, text)
		}
		if got := w.Task("t").Status.Message; got != fmt.Sprint(i) {
			t.Errorf("status with timestamp %s was not stored: %q", at, got)
		}
		if err := w.Store.Snapshot()(io.Discard); err != nil {
			t.Errorf("snapshot after a status with timestamp %s: %v", at, err)
		}
		if _, err := json.Marshal(w.Task("t").Status.Timestamp.UTC()); err != nil {
			t.Errorf("timestamp %s: %v", at, err)
		}
	}
}

// The first digits of a container ID are a DNS name, so a node must not be able to choose them.
func TestInvalidContainerIDs(t *testing.T) {
	w, d := newAttachTestCluster(t)
	w.Add(dispatchertest.Task("mine", "web", "n1", 9, swarm.TaskStateRunning))
	reply, err := d.attach(t.Context(), "n1", protocol.AttachRequest{Networks: []protocol.AttachTo{{Target: "att"}}})
	if err != nil {
		t.Fatal(err)
	}
	for id, want := range map[string]string{
		containerIDFor("a"): containerIDFor("a"), "github.com": "", containerIDFor("a")[:12]: "", containerIDFor("a") + "0": "", strings.ToUpper(containerIDFor("a")): "", "github.com--" + containerIDFor("a")[12:]: "",
	} {
		status := swarm.TaskStatus{State: swarm.TaskStateRunning, ContainerStatus: &swarm.ContainerStatus{ContainerID: id, PID: 42}}
		if code, text := call(t, rpc.Handler(d.handleStatus), "n1", protocol.StatusReport{Updates: []protocol.StatusUpdate{{TaskID: "mine", Status: status}}}); code != http.StatusOK {
			t.Fatalf("%d: %s", code, text)
		}
		if got := w.Task("mine").Status.ContainerStatus; *got != (swarm.ContainerStatus{ContainerID: want, PID: 42}) {
			t.Errorf("container ID %q of a task is stored as %+v", id, got)
		}
		c := container(reply, "free", true)
		c.ContainerID = id
		if _, err := d.reconcileAttached(t.Context(), "n1", protocol.AttachedReport{Containers: []protocol.Attached{c}}); err != nil {
			t.Fatal(err)
		}
		if got := w.Task(reply.TaskID); got.Status.ContainerStatus.ContainerID != want || got.Spec.NetworkAttachmentSpec.ContainerID != want {
			t.Errorf("container ID %q of an attachment is stored as %q and %q", id, got.Status.ContainerStatus.ContainerID, got.Spec.NetworkAttachmentSpec.ContainerID)
		}
	}
}

// A node must not get a share of a DNS name by reporting the container of another node's task.
func TestContainerIDOfAnotherNode(t *testing.T) {
	w, d := newAttachTestCluster(t)
	w.Add(dispatchertest.Task("first", "web", "n1", 9, swarm.TaskStateRunning))
	w.Add(dispatchertest.Task("second", "web", "n2", 10, swarm.TaskStateRunning))
	reply, err := d.attach(t.Context(), "n2", protocol.AttachRequest{Networks: []protocol.AttachTo{{Target: "att"}}})
	if err != nil {
		t.Fatal(err)
	}
	report := func(node, id, container string, code int) {
		t.Helper()
		status := swarm.TaskStatus{State: swarm.TaskStateRunning, ContainerStatus: &swarm.ContainerStatus{ContainerID: container, PID: code}}
		if code, text := call(t, rpc.Handler(d.handleStatus), node, protocol.StatusReport{Updates: []protocol.StatusUpdate{{TaskID: id, Status: status}}}); code != http.StatusOK {
			t.Fatalf("%d: %s", code, text)
		}
	}
	expect := func(id, want string) {
		t.Helper()
		if c := w.Task(id).Status.ContainerStatus; c == nil || c.ContainerID != want {
			t.Errorf("task %s has container %+v, want %q", id, c, want)
		}
	}
	report("n1", "first", containerIDFor("a"), 1)
	report("n2", "second", containerIDFor("a"), 1)
	expect("second", "")
	report("n2", "second", containerIDFor("a")[:12]+strings.Repeat("f", 52), 3) // has the same DNS name
	claimed := container(reply, "a", true)
	if _, err := d.reconcileAttached(t.Context(), "n2", protocol.AttachedReport{Containers: []protocol.Attached{claimed}}); err != nil {
		t.Fatal(err)
	}
	report("n1", "first", containerIDFor("a"), 2)
	expect("first", containerIDFor("a"))
	expect("second", "")
	expect(reply.TaskID, "")
	report("n2", "second", containerIDFor("b"), 2)
	expect("second", containerIDFor("b"))
}

func TestNodesReportOnlyTheirTasks(t *testing.T) {
	w, d := newAttachTestCluster(t)
	w.Add(dispatchertest.Task("mine", "web", "n1", 9, swarm.TaskStateRunning))
	w.Add(dispatchertest.Task("global", "db", "n1", 10, swarm.TaskStatePending)) // has a node, but is not assigned yet
	attached, err := d.attach(t.Context(), "n1", protocol.AttachRequest{Networks: []protocol.AttachTo{{Target: "att"}}})
	if err != nil {
		t.Fatal(err)
	}
	for id, want := range map[string]int{"mine": http.StatusOK, "global": http.StatusServiceUnavailable, attached.TaskID: http.StatusForbidden} {
		before := w.Task(id).Status.State
		state := swarm.TaskStateRunning
		if id == "mine" {
			state = swarm.TaskStateOrphaned // only managers set this state
		}
		code, text := call(t, rpc.Handler(d.handleStatus), "n1", protocol.StatusReport{Updates: []protocol.StatusUpdate{{TaskID: id, Status: swarm.TaskStatus{State: state}}}})
		if code != want {
			t.Errorf("%s: %d %s, want %d", id, code, text, want)
		}
		if now := w.Task(id).Status.State; now != before {
			t.Errorf("%s went from %s to %s", id, before, now)
		}
	}
	if code, _ := call(t, rpc.Handler(d.handleStatus), "n1", protocol.StatusReport{Updates: make([]protocol.StatusUpdate, protocol.MaxStatusUpdates+1)}); code != http.StatusBadRequest {
		t.Errorf("report with too many tasks: %d", code)
	}
}

func TestInvalidDescriptions(t *testing.T) {
	w := newTestCluster(t)
	d := w.start(Config{})
	for name, description := range map[string]swarm.NodeDescription{
		"labels":    {Engine: swarm.EngineDescription{Labels: map[string]string{"a": strings.Repeat("b", 48<<10)}}},
		"hostname":  {Hostname: strings.Repeat("h", 254)},
		"resources": {Resources: swarm.Resources{MemoryBytes: -1}},
	} {
		if code, text := call(t, d.handleSession, "n1", protocol.SessionRequest{Description: description}); code != http.StatusBadRequest {
			t.Errorf("%s: %d %s", name, code, text)
		}
	}
}

// A task that started before its service published ports has none yet. Its node may report any, again and again, and
// the store is locked meanwhile.
func TestReportOfManyPorts(t *testing.T) {
	w := newTestCluster(t)
	w.Add(dispatchertest.Task("t1", "web", "n1", 9, swarm.TaskStateRunning))
	ports := make([]swarm.PortConfig, 16384)
	for i := range ports {
		ports[i] = swarm.PortConfig{Protocol: "udp", TargetPort: uint32(10000 + i), PublishedPort: uint32(10000 + i), PublishMode: swarm.PortConfigPublishModeHost}
	}
	w.Change(func(tx *store.Tx) {
		s := *tx.Service("web")
		s.Spec.EndpointSpec = &swarm.EndpointSpec{Ports: ports}
		tx.Update(&s)
	})
	w.Store.View(func(v *store.View) {
		compared := 0
		if got := hostPorts(v, v.Task("t1"), ports, &compared); !slices.Equal(got, ports) {
			t.Errorf("%d of %d ports are stored", len(got), len(ports))
		}
		last := slices.Repeat(ports[len(ports)-1:], len(ports))
		if got := hostPorts(v, v.Task("t1"), last, &compared); got != nil {
			t.Errorf("the last port was found %d times", len(got))
		}
		found := 0
		for range protocol.MaxStatusUpdates { // a report may name the same task in each update
			if hostPorts(v, v.Task("t1"), last[:1], &compared) != nil {
				found++
			}
		}
		if found == 0 || found*len(ports) > maxComparedPorts {
			t.Errorf("%d updates of one report were compared with %d ports each", found, len(ports))
		}
	})
}
