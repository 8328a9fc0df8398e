package backups

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/volumes/schedule"
)

// world is a cluster with a target and the nodes a, b and c. Its virtual time begins at midnight.
type world struct {
	*testing.T
	store    *store.Store
	proposer store.Proposer
}

func inWorld(t *testing.T, test func(world)) {
	synctest.Test(t, func(t *testing.T) {
		s, p := storetest.New()
		w := world{t, s, p}
		w.create(&store.Cluster{Level: store.Floor, PinsVolumes: true, BackupTarget: &store.BackupTarget{Folder: "/backups"}})
		for _, id := range []string{"a", "b", "c"} {
			n := &store.Node{}
			n.ID, n.Description.Hostname, n.Status.State, n.Spec.Availability = id, id, swarm.NodeStateReady, swarm.NodeAvailabilityActive
			n.Description.Engine.Plugins = []swarm.PluginDescription{store.Plugin(capability.VolumeOps)}
			w.create(n)
		}
		go newLoop(s, p, slog.New(slog.DiscardHandler)).Run(t.Context())
		test(w)
	})
}

func (w world) do(fn func(*store.Tx))          { storetest.Do(w, w.store, w.proposer, fn) }
func (w world) create(objects ...store.Object) { storetest.Create(w, w.store, w.proposer, objects...) }

func replicas(n uint64) swarm.ServiceMode {
	return swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &n}}
}

var global = swarm.ServiceMode{Global: &swarm.GlobalService{}}

// service creates a service with daily backups.
func (w world) service(name string, mode swarm.ServiceMode, volumes ...string) {
	s, c := &store.Service{}, &swarm.ContainerSpec{}
	for _, v := range volumes {
		c.Mounts = append(c.Mounts, mount.Mount{Type: mount.TypeVolume, Source: v, Target: "/" + v})
	}
	s.ID, s.Spec.Name, s.Spec.Mode, s.Spec.TaskTemplate.ContainerSpec, s.Spec.Labels = name, name, mode, c, map[string]string{label.Backup: "@daily"}
	w.create(s, &store.Spec{ServiceID: name, Template: s.Spec.TaskTemplate})
}

func (w world) task(service string, slot int, node string, state swarm.TaskState) (remove func()) {
	t := &store.Task{}
	t.ID, t.ServiceID, t.Slot, t.NodeID, t.DesiredState, t.Status.State = store.NewID(), service, slot, node, swarm.TaskStateRunning, state
	w.create(t)
	return func() { w.do(func(tx *store.Tx) { tx.Remove(tx.Task(t.ID)) }) }
}

func (w world) volume(name, node string, owners ...string) {
	w.create(&store.Volume{Name: name, NodeID: node, Hostname: node, Services: owners, Origin: "first"})
}

func (w world) setState(node string, state swarm.NodeState) {
	w.do(func(tx *store.Tx) {
		n := *tx.Node(node)
		n.Status.State = state
		tx.Update(&n)
	})
}

// finish ends the open backups, with a failure unless that is empty. It returns their repositories.
func (w world) finish(failure string) (paths []string) {
	synctest.Wait()
	var ops []*store.VolumeOp
	w.store.View(func(v *store.View) { ops = v.VolumeOps() })
	for _, op := range ops {
		ended := *op
		ended.Since, ended.Error = time.Now(), failure
		w.do(func(tx *store.Tx) { recordAttempt(tx, &ended) })
		w.do(func(tx *store.Tx) {
			for _, name := range op.Volumes {
				c := tx.Volume(name, op.From)
				r := schedule.RepositoryOf(tx.View, op.Service, c)
				if paths = append(paths, r.Path); failure == "" {
					r.Newest = store.VolumeBackup{ID: op.ID, Time: time.Now(), Lineage: c.Lineage()}
					tx.Update(&r)
				}
			}
			tx.Remove(op)
		})
	}
	return paths
}

// after checks which backups have started after some time, and completes them.
func (w world) after(d time.Duration, want string) {
	w.Helper()
	time.Sleep(d)
	if got := strings.Join(w.finish(""), " "); got != want {
		w.Fatalf("at %v: backups %q, want %q", time.Now().UTC(), got, want)
	}
}

func (w world) problem(want string) {
	w.Helper()
	var got string
	w.store.View(func(v *store.View) { got = schedule.Statuses(v, time.Now())[0].Problem() })
	if !strings.HasSuffix(got, want) || want == "" && got != "" {
		w.Errorf("problem %q, want %q", got, want)
	}
}
