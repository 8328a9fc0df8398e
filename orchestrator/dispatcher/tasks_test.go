package dispatcher

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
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
	"github.com/meshd/meshd/orchestrator/liveness"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/test/support/eventually"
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

// session reads the messages of a session until more returns false.
func (n node) session(req protocol.SessionRequest, more func(protocol.Message) bool) error {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), 15*time.Minute) // decoding the largest messages takes seconds of processor time
	defer cancel()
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
		fenced := dispatchertest.Task("fenced", "db", "n2", 24, swarm.TaskStateRunning)
		fenced.Fenced = true
		tx.Create(fenced)
	})
	w.Change(func(tx *store.Tx) {
		withoutLeases := &session{}
		got := withoutLeases.byPriority(tx.View, map[string]bool{"fenced": true, "kept": true, "new": true, "old": true, "renamed": true})
		if want := "fenced old renamed new kept"; strings.Join(got, " ") != want {
			t.Errorf("got %v, want %s", got, want)
		}
	})
}

// The secrets and configs of a node's tasks may be larger than a message, and nodes of earlier
// versions must get them, too.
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
		// first is true if the full set has all tasks, even if files follow later. files is true if
		// files are sent.
		first, files bool
	}{
		{swarm.TaskStateAssigned, false, true},
		{swarm.TaskStatePreparing, true, true},
		{swarm.TaskStateStarting, true, true},
		{swarm.TaskStateRunning, true, true},
		{swarm.TaskStateComplete, true, false},
	} {
		if testing.Short() && c.files && c.state != swarm.TaskStatePreparing {
			continue // each of these cases sends 20 MB
		}
		w.Change(func(tx *store.Tx) {
			for i := range tasks {
				next := *tx.Task(fmt.Sprint("f", i))
				next.Status.State = c.state
				tx.Update(&next)
			}
		})
		listed, complete := map[string]bool{}, map[string]bool{}
		err := n.session(protocol.SessionRequest{}, func(m protocol.Message) bool {
			if m.Tasks == nil {
				return true
			}
			if len(m.Tasks.Remove) > 0 {
				t.Errorf("%s: removed %v", c.state, m.Tasks.Remove)
			}
			for _, a := range m.Tasks.Set {
				listed[a.Task.ID] = true
				if !c.files && len(a.Configs) > 0 {
					t.Errorf("%s: files were sent that the node does not need", c.state)
				}
				if !c.files || len(a.Configs) == 1 && len(a.Configs[0].Spec.Data) == limits.Config {
					complete[a.Task.ID] = true
				}
			}
			if m.Tasks.Full && (len(listed) == tasks) != c.first {
				t.Errorf("%s: the full set has %d of %d tasks", c.state, len(listed), tasks)
			}
			return len(complete) < tasks
		})
		if err != nil {
			t.Errorf("%s: after %d of %d tasks: %v", c.state, len(complete), tasks, err)
		}
	}

	// If not all files fit, those of tasks that do not run yet are sent first.
	last := fmt.Sprint("f", tasks-6) // sorted by ID
	w.Change(func(tx *store.Tx) {
		for i := range tasks {
			next := *tx.Task(fmt.Sprint("f", i))
			if next.Status.State = swarm.TaskStateRunning; next.ID == last {
				next.Status.State = swarm.TaskStatePreparing
			}
			tx.Update(&next)
		}
	})
	err := n.session(protocol.SessionRequest{}, func(m protocol.Message) bool {
		if m.Tasks == nil {
			return true
		}
		withoutFiles := 0
		for _, a := range m.Tasks.Set {
			if len(a.Configs) == 0 {
				withoutFiles++
			}
			if len(a.Configs) == 0 && a.Task.ID == last {
				t.Error("the files of a task that does not run yet were not sent first")
			}
		}
		if withoutFiles == 0 {
			t.Error("all files fit into the message")
		}
		return false
	})
	if err != nil {
		t.Error(err)
	}
}

// A message must not be larger than the node accepts. If it cannot be made smaller, that is logged.
func TestMaxMessage(t *testing.T) {
	w := newTestCluster(t)
	const tasks = 140
	w.Change(func(tx *store.Tx) {
		tx.Create(dispatchertest.Service("env", dispatchertest.UserNet))
		spec := swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Env: []string{strings.Repeat("x", limits.Template)}}}
		tx.Create(&store.Spec{ServiceID: "env", Number: 1, Template: spec})
		for i := range tasks {
			tx.Create(dispatchertest.Task(fmt.Sprint("e", i), "env", "n2", byte(20+i), swarm.TaskStateRunning))
		}
	})
	var log lockedBuffer
	n := w.serveNode(Config{Config: liveness.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}}, "n2")
	if !testing.Short() { // the node decodes 70 MB
		err := n.session(protocol.SessionRequest{MaxMessage: rpc.MaxMessage}, func(m protocol.Message) bool {
			if m.Tasks != nil && len(m.Tasks.Set) != tasks {
				t.Errorf("%d tasks", len(m.Tasks.Set))
			}
			return m.Tasks == nil
		})
		if err != nil || strings.Contains(log.String(), "too large") {
			t.Errorf("%v\n%s", err, log.String())
		}
	}
	err := n.session(protocol.SessionRequest{}, func(m protocol.Message) bool { return m.Tasks == nil })
	if err == nil {
		t.Error("a node of an earlier version was sent a message that it does not accept")
	}
	eventually.True(t, "a warning", func() bool { return strings.Contains(log.String(), "is too large for the stream") })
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
