package agent

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
)

const sharedSize = 100_000

// webTask returns an assignment with a large config, as it arrives in a message.
func webTask(t *testing.T, id string, change func(*protocol.Assignment)) protocol.Assignment {
	t.Helper()
	a := protocol.Assignment{ServiceName: "web", Endpoint: &swarm.EndpointSpec{Mode: swarm.ResolutionModeVIP}}
	a.Task.ID, a.Task.ServiceID = id, "svc"
	a.Task.Spec.ContainerSpec = &swarm.ContainerSpec{Image: "web:2"}
	a.Configs = []swarm.Config{{ID: "c", Spec: swarm.ConfigSpec{Data: []byte(strings.Repeat("x", sharedSize))}}}
	a.Secrets = []swarm.Secret{{ID: "s", Spec: swarm.SecretSpec{Data: []byte("sesame")}}}
	if change != nil {
		change(&a)
	}
	data, err := json.Marshal(a)
	if err != nil {
		t.Fatal(err)
	}
	var out protocol.Assignment
	if err := json.Unmarshal(data, &out); err != nil {
		t.Fatal(err)
	}
	return out
}

// A rolling update sends each new task in a message of its own. The agent must still keep and
// save their configs only once.
func TestTasksOfSeveralMessagesShareFiles(t *testing.T) {
	const tasks = 10
	c := newClusterView(nil, 0)
	for i := range tasks {
		a := webTask(t, fmt.Sprint("t", i), nil)
		d, err := c.apply(protocol.Message{Tasks: &protocol.Tasks{Set: []protocol.Assignment{a}}})
		if err != nil {
			t.Fatal(err)
		}
		if first := c.tasks["t0"]; &d.Set[0].Configs[0] != &first.Configs[0] || &d.Set[0].Secrets[0] != &first.Secrets[0] {
			t.Errorf("%s has its own copy of the files", a.Task.ID)
		}
	}
	dir := t.TempDir()
	all, index := c.assignments()
	if err := store(dir, index, all); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(filepath.Join(dir, savedFile)); err != nil || info.Size() > 2*sharedSize {
		t.Errorf("%v, %d bytes for %d tasks", err, info.Size(), tasks)
	}
}

// Tasks of a service that differ must keep their own values, also in the file of assignments.
func TestDifferentTasksDoNotShare(t *testing.T) {
	changes := []func(*protocol.Assignment){
		nil,
		func(a *protocol.Assignment) { a.Configs[0].Spec.Data[0] = 'y' },
		func(a *protocol.Assignment) { a.Configs, a.Secrets = nil, nil }, // a task that is being stopped
		func(a *protocol.Assignment) { a.Task.Spec.ContainerSpec.Image = "web:1" },
		func(a *protocol.Assignment) { a.Service.Labels = map[string]string{"a": "b"} },
		func(a *protocol.Assignment) { a.Endpoint = nil },
		func(a *protocol.Assignment) { a.Endpoint.Ports = []swarm.PortConfig{{TargetPort: 80}} },
		func(a *protocol.Assignment) { a.Task.ServiceID, a.ServiceName = "other", "other" },
		nil,
	}
	c := newClusterView(nil, 0)
	var want []protocol.Assignment
	for i, change := range changes {
		id := fmt.Sprint("t", i)
		want = append(want, webTask(t, id, change))
		mustApply(t, c, protocol.Message{Tasks: &protocol.Tasks{Set: []protocol.Assignment{webTask(t, id, change)}}})
	}
	// A message whose assignments refer to each other.
	first, second := webTask(t, "u1", nil), webTask(t, "u2", changes[6])
	want = append(want, first, second)
	mustApply(t, c, protocol.Message{Tasks: &protocol.Tasks{Set: []protocol.Assignment{webTask(t, "u1", nil), second.Refer("u1", false)}}})
	got, index := c.assignments()
	if !reflect.DeepEqual(got, want) {
		t.Error("an assignment has changed")
	}
	if got[9].Task.Spec.ContainerSpec != got[0].Task.Spec.ContainerSpec || got[10].Task.Spec.ContainerSpec != got[0].Task.Spec.ContainerSpec {
		t.Error("assignments that refer to each other do not share with known ones")
	}
	dir := t.TempDir()
	if err := store(dir, index, got); err != nil {
		t.Fatal(err)
	}
	s, err := load(dir)
	if err != nil {
		t.Fatal(err)
	}
	for i := range want {
		want[i].Secrets = withoutData(want[i].Secrets)
		if !reflect.DeepEqual(s.Assignments[i], want[i]) {
			t.Errorf("%s has changed in the file", want[i].Task.ID)
		}
	}
}
