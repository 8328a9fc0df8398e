package backups

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

const day = 24 * time.Hour

func TestSchedule(t *testing.T) {
	inWorld(t, func(w world) {
		w.service("db", replicas(1), "data", "log")
		w.volume("data", "a", "db")
		w.volume("log", "a", "db")
		for state, node := range map[swarm.TaskState]string{swarm.TaskStateNew: "", swarm.TaskStateStarting: "a", swarm.TaskStateFailed: "a"} {
			remove := w.task("db", 1, node, state)
			w.after(time.Minute, "")
			remove()
		}
		remove := w.task("db", 1, "a", swarm.TaskStateRunning)
		w.after(time.Second, "data+db log+db")
		w.after(23*time.Hour, "")
		remove() // scaled to 0
		w.after(time.Hour, "data+db log+db")

		w.setState("a", swarm.NodeStateDown)
		w.after(day+5*time.Hour, "")
		w.problem("")
		w.after(day, "")
		w.problem("is overdue: node a is down")
		w.setState("a", swarm.NodeStateReady)
		w.after(whileWaiting, "data+db log+db")
		w.after(time.Hour, "")
		w.problem("")
	})
}

func TestRetriesBackOff(t *testing.T) {
	inWorld(t, func(w world) {
		w.service("db", replicas(0), "data")
		w.volume("data", "a", "db")
		var minutes []int
		for minute := range 40 {
			if time.Sleep(time.Minute); w.finish("disk full") != nil {
				minutes = append(minutes, minute)
			}
		}
		if want := []int{0, 1, 2, 4, 8, 16, 32}; !slices.Equal(minutes, want) {
			w.Errorf("attempts in the minutes %v, want %v", minutes, want)
		}
		w.problem("has failed: disk full")
		w.after(time.Hour, "data+db")
		w.problem("")
	})
}

func TestReplicasTakeTurns(t *testing.T) {
	inWorld(t, func(w world) {
		w.service("etcd", replicas(0), "data{{.Task.Slot}}")
		w.volume("data1", "a", "etcd")
		w.volume("data2", "b", "etcd")
		w.after(time.Minute, "data1+etcd")
		w.after(time.Minute, "data2+etcd")
		w.service("agent", global, "state")
		for _, node := range []string{"a", "b"} {
			w.volume("state", node)
			w.task("agent", 0, node, swarm.TaskStateRunning)
		}
		w.after(time.Minute, "state+agent@a")
		w.after(time.Minute, "state+agent@b")
		w.after(time.Minute, "")
	})
}

func TestHistoryFollowsTheData(t *testing.T) {
	inWorld(t, func(w world) {
		w.service("db", replicas(0), "data")
		w.volume("data", "a", "db")
		w.after(time.Minute, "data+db")
		w.do(func(tx *store.Tx) {
			tx.Remove(tx.Service("db"))
			tx.Remove(tx.Spec("db", 0))
			tx.Remove(tx.Volume("data", "a"))
		})
		w.service("renamed", replicas(0), "data")
		w.volume("data", "b", "renamed")
		w.after(day, "data+db")
		w.service("db", replicas(0), "data")
		w.volume("data", "c", "db")
		w.after(time.Minute, "data+db+")
	})
}

func TestManyServicesAreDueAtOnce(t *testing.T) {
	inWorld(t, func(w world) {
		const rounds = 10
		for i := range rounds * openPerNode {
			name := fmt.Sprint("s", i)
			w.service(name, replicas(0), name)
			w.volume(name, "a", name)
		}
		for range rounds {
			time.Sleep(whileWaiting)
			if got := len(w.finish("")); got != openPerNode {
				w.Fatalf("%d open backups, want %d", got, openPerNode)
			}
		}
		w.after(time.Minute, "")
	})
}

func TestSleepingServiceIsBackedUp(t *testing.T) {
	inWorld(t, func(w world) {
		w.service("db", replicas(1), "data")
		w.volume("data", "a", "db")
		w.task("db", 1, "a", swarm.TaskStateReady)
		w.after(time.Minute, "")
		w.do(func(tx *store.Tx) {
			s, task := *tx.Service("db"), *tx.Tasks()[0]
			s.Sleep, task.Status.ContainerStatus = &store.Sleep{Stopped: true}, &swarm.ContainerStatus{ContainerID: "prepared"}
			tx.Update(&s)
			tx.Update(&task)
		})
		w.after(time.Second, "data+db")
		w.store.View(func(v *store.View) {
			if _, waits := containerOf(v, v.Service("db"), &store.VolumeOp{From: "a", Volumes: []string{"data"}}); waits == "" {
				w.Errorf("%s does not wait for the service to wake", label.BackupBefore)
			}
		})
	})
}
