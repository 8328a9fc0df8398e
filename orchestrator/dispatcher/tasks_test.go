package dispatcher

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/certs/certstest"
	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/dispatcher/render"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// node sends requests to a manager over TLS.
type node struct {
	t      *testing.T
	client *rpc.Client
	addr   string
}

func (w *testCluster) serveNode(cfg Config, id string) node {
	w.T.Helper()
	ca, err := certs.NewCA()
	if err != nil {
		w.T.Fatal(err)
	}
	addr := serve(w.T, certstest.Keeper(w.T, ca, w.T.TempDir(), "n1", certs.RoleManager), w.start(cfg))
	client := rpc.NewClient(certstest.Keeper(w.T, ca, w.T.TempDir(), id, certs.RoleWorker))
	w.T.Cleanup(client.Close)
	return node{w.T, client, addr}
}

// current returns a description with this version of meshd.
func current(d swarm.NodeDescription) swarm.NodeDescription { return store.WithVersion(d, "0.9.0") }

// session reads the messages of a session until more returns false.
func (n node) session(req protocol.SessionRequest, more func(protocol.Message) bool) error {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), 15*time.Minute) // decoding the largest messages takes seconds of processor time
	defer cancel()
	req.Description = current(req.Description)
	stream, err := n.client.Open(ctx, n.addr, protocol.PathSession, req)
	if err != nil {
		return err
	}
	defer stream.Close()
	for {
		var m protocol.Message
		if err := stream.Next(&m); err != nil || !more(m) {
			return err
		}
	}
}

// A message may end after any task, and a node must not hear of a successor first.
func TestStoppingTasksComeFirst(t *testing.T) {
	w := newTestCluster(t)
	w.Change(func(tx *store.Tx) {
		old := dispatchertest.Task("old", "db", "n2", 20, swarm.TaskStateRunning)
		old.DesiredState = swarm.TaskStateRemove
		tx.Create(old)
		tx.Create(dispatchertest.Task("kept", "db", "n2", 21, swarm.TaskStateRunning))
		tx.Create(dispatchertest.Task("new", "db", "n2", 22, swarm.TaskStateAssigned))
		tx.Create(dispatchertest.Task("renamed", "gone", "n2", 23, swarm.TaskStateRunning))
	})
	w.Change(func(tx *store.Tx) {
		got := new(session).byPriority(tx.View, map[string]bool{"kept": true, "new": true, "old": true, "renamed": true})
		if want := "old renamed new kept"; strings.Join(got, " ") != want {
			t.Errorf("got %v, want %s", got, want)
		}
	})
}

// The secrets and configs of a node's tasks may be larger than a message.
func TestTasksWithLargeFiles(t *testing.T) {
	const tasks, references = 15, 40
	w := newTestCluster(t)
	w.Change(func(tx *store.Tx) {
		c := &store.Config{}
		c.ID, c.Spec.Data = "large", make([]byte, limits.Config)
		tx.Create(c)
		spec := swarm.ContainerSpec{Configs: make([]*swarm.ConfigReference, references)}
		for i := range spec.Configs {
			spec.Configs[i] = &swarm.ConfigReference{ConfigID: "large", File: &swarm.ConfigReferenceFileTarget{Name: fmt.Sprint(i)}}
		}
		tx.Create(dispatchertest.Service("files", dispatchertest.UserNet))
		tx.Create(&store.Spec{ServiceID: "files", Number: 1, Template: swarm.TaskSpec{ContainerSpec: &spec}})
		for i := range tasks {
			tx.Create(dispatchertest.Task(fmt.Sprint("f", i), "files", "n2", byte(20+i), swarm.TaskStateAssigned))
		}
	})
	n := w.serveNode(Config{}, "n2")
	for _, c := range []struct {
		state swarm.TaskState
		// files is true if files are sent.
		files bool
	}{
		{swarm.TaskStateAssigned, true},
		{swarm.TaskStatePreparing, true},
		{swarm.TaskStateStarting, true},
		{swarm.TaskStateRunning, true},
		{swarm.TaskStateComplete, false},
	} {
		w.Change(func(tx *store.Tx) {
			for i := range tasks {
				next := *tx.Task(fmt.Sprint("f", i))
				next.Status.State = c.state
				tx.Update(&next)
			}
		})
		files, complete := protocol.Files{}, map[string]bool{}
		err := n.session(protocol.SessionRequest{}, func(m protocol.Message) bool {
			files.Receive(m)
			if m.Tasks == nil {
				return true
			}
			if err := protocol.Complete(m.Tasks.Set); err != nil || len(m.Tasks.Remove) > 0 {
				t.Errorf("%s: removed %v, error %v", c.state, m.Tasks.Remove, err)
			}
			for _, a := range m.Tasks.Set {
				if !c.files && len(a.Configs) > 0 {
					t.Errorf("%s: files were sent that the node does not need", c.state)
				}
				if !c.files || len(a.Configs) == 1 && len(a.Configs[0].Spec.Data) == limits.Config {
					complete[a.Task.ID] = true
				}
			}
			if listed := len(m.Tasks.Set) + len(m.Tasks.Later); m.Tasks.Full && listed != tasks {
				t.Errorf("%s: the full set has %d of %d tasks", c.state, listed, tasks)
			}
			return len(complete) < tasks
		})
		if err != nil {
			t.Errorf("%s: after %d of %d tasks: %v", c.state, len(complete), tasks, err)
		}
	}
}

type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

func TestWriterIsRemovedWithItsService(t *testing.T) {
	s, removed, task := store.New(), &store.Service{}, &store.Task{SpecVersion: 1}
	removed.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data"}}}
	task.ID, task.ServiceID, task.DesiredState = "t", "db", swarm.TaskStateRunning
	storetest.Create(t, s, s.Local(), &store.Spec{ServiceID: "db", Number: 1, Template: removed.Spec.TaskTemplate}, task)
	if (sentTask{task: task, service: removed}).same(task, nil) {
		t.Error("the task is not sent again")
	}
	s.View(func(v *store.View) {
		if got := render.Assignment(v, task).Task.DesiredState; got != swarm.TaskStateRemove {
			t.Errorf("desired state %s, want remove", got)
		}
	})
}

func TestNodeLearnsOfEviction(t *testing.T) {
	s, service, task := store.New(), &store.Service{}, &store.Task{SpecVersion: 1}
	service.ID, service.Spec.TaskTemplate.ContainerSpec = "web", &swarm.ContainerSpec{}
	task.ID, task.ServiceID, task.DesiredState = "t", "web", swarm.TaskStateRunning
	spec := &store.Spec{ServiceID: "web", Number: 1, Template: service.Spec.TaskTemplate}
	storetest.Create(t, s, s.Local(), &store.Cluster{Level: store.Floor}, service, spec, task)
	evicted := *task
	evicted.Evicted = true
	if (sentTask{task: task, service: service}).same(&evicted, service) {
		t.Error("the task is not sent again")
	}
	s.View(func(v *store.View) {
		if !render.Assignment(v, task).Spared || render.Assignment(v, &evicted).Spared {
			t.Error("want a task spared until it is evicted")
		}
	})
}
