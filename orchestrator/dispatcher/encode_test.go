package dispatcher

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"runtime"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/rpc"
	"github.com/meshd/meshd/orchestrator/store"
)

// checkEncoding checks that a message assembled from shared parts equals one that was encoded as a whole.
func checkEncoding(t *testing.T, s *session, m *protocol.Message) {
	t.Helper()
	parts, err := s.encode(m)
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

// Secrets and configs are encoded while they are sent. A task may have 44 MiB of them.
func TestLargeFilesAreSent(t *testing.T) {
	file := func(size int) []byte {
		data := make([]byte, size)
		rand.Read(data)
		return data
	}
	var first, second protocol.Assignment
	for _, size := range []int{0, 1, largeFile - 1, largeFile, largeFile + 1, 1 << 20} {
		first.Configs = append(first.Configs, swarm.Config{ID: "c", Spec: swarm.ConfigSpec{Data: file(size)}})
		first.Secrets = append(first.Secrets, swarm.Secret{ID: "s", Spec: swarm.SecretSpec{Data: file(size)}})
	}
	second.Configs = first.Configs[2:4]
	m := &protocol.Message{Tasks: &protocol.Tasks{Set: []protocol.Assignment{first, {}, second}}}
	s := newSession("n", 0, nil)
	checkEncoding(t, s, m)
	m.Networks = []protocol.NetworkChange{{From: 7}, {From: 8}}
	checkEncoding(t, s, m)
	checkEncoding(t, s, &protocol.Message{Networks: m.Networks})
	checkEncoding(t, s, &protocol.Message{})
	m.Tasks.Set = m.Tasks.Set[:1]
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	s.encode(m)
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 1<<20 {
		t.Errorf("%d bytes were allocated to encode files of 2 MiB", allocated)
	}
}

// Sessions at the same revision share one encoding of a change. Sessions that are behind share another.
func TestChangesAreEncodedOnce(t *testing.T) {
	w := newTestCluster(t)
	c := newCache(time.Now)
	watcher := w.store.Watch(func(v *store.View) { c.reset(v.Index(), v.Services()) })
	defer watcher.Close()
	for i := range 4 {
		w.add(task(fmt.Sprint("t", i), "web", fmt.Sprint("n", i), byte(10+i), swarm.TaskStateRunning))
	}
	var sessions []*session
	for i := range 4 {
		sessions = append(sessions, newSession(fmt.Sprint("n", i), c.appliedIndex(), nil))
	}
	next := func(of []*session) {
		for len(watcher.C) > 0 {
			commit, changes := <-watcher.C, newChangeSet()
			c.apply(commit, changes)
			for _, s := range sessions {
				s.apply(commit.Index, changes)
			}
		}
		w.store.View(func(v *store.View) {
			for _, s := range of {
				if s.next(v, c) == nil {
					t.Fatalf("%s gets no message", s.node)
				}
			}
		})
	}
	partOf := func(s *session) *shared[lists] { return s.common.networks[len(s.common.networks)-1] }
	next(sessions)
	w.add(task("t8", "web", "n8", 20, swarm.TaskStateRunning))
	next(sessions[:3])
	w.add(task("t9", "web", "n9", 21, swarm.TaskStateRunning))
	next(sessions)
	first, late := partOf(sessions[0]), partOf(sessions[3])
	if partOf(sessions[1]) != first || partOf(sessions[2]) != first || late == first || len(first.value.endpoints) != 1 || len(late.value.endpoints) != 2 {
		t.Errorf("parts %p, %p, %p with %d endpoints, and %p with %d", first, partOf(sessions[1]), partOf(sessions[2]), len(first.value.endpoints), late, len(late.value.endpoints))
	}
}
