package dispatcher

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http/httptest"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/changelog"
	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// checkEncoding checks that a message assembled from shared parts equals one that was encoded as a whole.
func checkEncoding(t *testing.T, s *session, m *protocol.Message) {
	t.Helper()
	parts, err := s.common.encode(*m)
	if err != nil {
		t.Fatal(err)
	}
	sent := httptest.NewRecorder()
	if err := rpc.NewSender(sent).SendParts(parts); err != nil {
		t.Fatal(err)
	}
	line := sent.Body.Bytes()
	var decoded protocol.Message
	if err := json.Unmarshal(line, &decoded); err != nil {
		t.Fatalf("%v: %.2000s", err, line)
	}
	got, _ := json.Marshal(decoded)
	if want, _ := json.Marshal(m); string(got) != string(want) {
		t.Fatalf("sent\n%.2000s, want\n%.2000s", got, want)
	}
	if n := bytes.Count(line, []byte("\n")); n != 1 || parts.Size() != len(line) {
		t.Fatalf("%d lines of %d bytes, and the size is said to be %d", n, len(line), parts.Size())
	}
}

// Sessions at the same revision share one encoding of a change. Sessions that are behind share another.
func TestChangesAreEncodedOnce(t *testing.T) {
	w := newTestCluster(t)
	c := newCache(time.Now)
	watcher := w.Store.Watch(func(v *store.View) { c.reset(v.Index(), v.Services()) })
	defer watcher.Close()
	for i := range 4 {
		w.Add(dispatchertest.Task(fmt.Sprint("t", i), "web", fmt.Sprint("n", i), byte(10+i), swarm.TaskStateRunning))
	}
	var sessions []*session
	for i := range 4 {
		sessions = append(sessions, newSession(fmt.Sprint("n", i), c.appliedIndex(), nil))
	}
	next := func(of []*session) {
		for len(watcher.C) > 0 {
			commit, changes := *<-watcher.C, newChangeSet()
			c.apply(commit, changes)
			for _, s := range sessions {
				s.apply(commit.Index, changes)
			}
		}
		w.Store.View(func(v *store.View) {
			for _, s := range of {
				if s.next(v, c) == nil {
					t.Fatalf("%s gets no message", s.node)
				}
			}
		})
	}
	partOf := func(s *session) *changelog.Delta[protocol.NetworkChange] {
		return s.common.networks[len(s.common.networks)-1]
	}
	next(sessions)
	w.Add(dispatchertest.Task("t8", "web", "n8", 20, swarm.TaskStateRunning))
	next(sessions[:3])
	w.Add(dispatchertest.Task("t9", "web", "n9", 21, swarm.TaskStateRunning))
	next(sessions)
	first, late := partOf(sessions[0]), partOf(sessions[3])
	if partOf(sessions[1]) != first || partOf(sessions[2]) != first || late == first || len(first.Value.Endpoints) != 1 || len(late.Value.Endpoints) != 2 {
		t.Errorf("parts %p, %p, %p with %d endpoints, and %p with %d", first, partOf(sessions[1]), partOf(sessions[2]), len(first.Value.Endpoints), late, len(late.Value.Endpoints))
	}
}

func share[T any](value T) *changelog.Delta[T] {
	return new(changelog.Deltas[T]).Get(0, 0, func() T { return value })
}

// withLists returns a value in which each list has count elements.
func withLists[T any](count int) (out T) {
	v := reflect.ValueOf(&out).Elem()
	for _, f := range reflect.VisibleFields(v.Type()) {
		if f.Type.Kind() == reflect.Slice && f.Name != "Networks" && f.Name != "Subnets" { // never shared
			v.FieldByIndex(f.Index).Set(reflect.MakeSlice(f.Type, count, count))
		}
	}
	return out
}

// Every list of the protocol can be shared and extended, also one that is added later.
func TestAllListsCanBeShared(t *testing.T) {
	for _, common := range []int{0, 1, 200} {
		for _, own := range []int{0, 1, 200} {
			s := &session{common: commonParts{roster: share(withLists[protocol.Message](common))}}
			m := withLists[protocol.Message](common + own)
			for range 3 {
				checkEncoding(t, s, &m)
				m.Networks = append(m.Networks, withLists[protocol.NetworkChange](common+own))
				s.common.networks = append(s.common.networks, share(withLists[protocol.NetworkChange](common)))
			}
		}
	}
}

// Large files precede their tasks, once for all of them. Nodes of 8b1f74e5 get them within the tasks.
func TestLargeFilesAreSent(t *testing.T) {
	w := newTestCluster(t)
	var spec swarm.ContainerSpec
	var want [][]byte
	w.Change(func(tx *store.Tx) {
		for _, size := range []int{1, 16 << 10, 400 << 10} {
			id, data := fmt.Sprint(size), make([]byte, 2*size)
			rand.Read(data)
			s, c := &store.Secret{}, &store.Config{}
			s.ID, s.Spec.Name, s.Spec.Data = id, id, data[:size]
			c.ID, c.Spec.Name, c.Spec.Data = "c"+id, id, data[size:]
			tx.Create(s)
			tx.Create(c)
			want = append(want, data)
			spec.Secrets = append(spec.Secrets, &swarm.SecretReference{SecretID: id})
			spec.Configs = append(spec.Configs, &swarm.ConfigReference{ConfigID: c.ID})
		}
		for _, id := range []string{"a", "b"} {
			tx.Create(dispatchertest.Service(id, dispatchertest.UserNet))
			tx.Create(&store.Spec{ServiceID: id, Number: 1, Template: swarm.TaskSpec{ContainerSpec: &spec}})
			tx.Create(dispatchertest.Task(id+"1", id, "n2", id[0], swarm.TaskStateAssigned))
			tx.Create(dispatchertest.Task(id+"2", id, "n2", id[0]+2, swarm.TaskStateAssigned))
		}
	})
	n := w.serveNode(Config{}, "n2")
	const wantApart = 2 * 416 << 10
	var set []protocol.Assignment
	files, apart := protocol.Files{}, 0
	err := n.session(protocol.SessionRequest{}, func(m protocol.Message) bool {
		files.Receive(m)
		if m.File != nil {
			apart += len(m.File.Data)
		} else if m.Tasks != nil {
			set = m.Tasks.Set
		}
		return m.Tasks == nil
	})
	err = errors.Join(err, protocol.Complete(set))
	if err != nil || apart != wantApart || len(set) != 4 || len(files) > 0 {
		t.Fatalf("%d of 4 tasks, %d of %d bytes in messages of their own, %d files left: %v", len(set), apart, wantApart, len(files), err)
	}
	for _, a := range set {
		for i := range want {
			if !bytes.Equal(slices.Concat(a.Secrets[i].Spec.Data, a.Configs[i].Spec.Data), want[i]) {
				t.Errorf("%d bytes apart: task %s has wrong data in secret or config %d", apart, a.Task.ID, i)
			}
		}
	}
}
