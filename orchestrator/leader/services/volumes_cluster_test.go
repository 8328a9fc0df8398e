package services

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// dataCluster has three nodes and a real scheduler. The test plays the runner of operations.
type dataCluster struct {
	*testCluster
	// limit is the phase that operations do not leave, or "".
	limit store.VolumePhase
	// data has the node with the data of each volume that belongs to a slot.
	data map[string]string
	// least is the lowest number of running tasks that was seen.
	least int
}

func runDataCluster(t *testing.T, fn func(cl *dataCluster)) {
	runCluster(t, func(base *testCluster) {
		cl := &dataCluster{testCluster: base, data: map[string]string{}}
		cl.do(func(tx *store.Tx) { next := *tx.Cluster(); next.PinsVolumes = true; tx.Update(&next) })
		cl.nodes(3)
		for _, id := range []string{"n1", "n2", "n3"} {
			cl.node(id, func(n *store.Node) {
				n.Description.Hostname, n.Description.Engine.Plugins = id, []swarm.PluginDescription{store.Plugin(capability.VolumeOps)}
			})
		}
		defer cl.startScheduler()()
		fn(cl)
	})
}

// deploy runs the service with one volume. Its first task is on n1.
func (cl *dataCluster) deploy(mode swarm.ServiceMode, volume string, changes ...func(*swarm.ServiceSpec)) {
	cl.createService(mode, func(s *swarm.ServiceSpec) {
		s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: volume}}}
		for _, change := range changes {
			change(s)
		}
	})
	cl.work(time.Second)
	cl.least = len(cl.tasks(running))
}

// work lets agents and operations work, and checks that no task runs away from its data.
func (cl *dataCluster) work(d time.Duration) {
	cl.Helper()
	for range d / (100 * time.Millisecond) {
		cl.advance(100 * time.Millisecond)
		cl.do(cl.recordStarts)
		cl.least = min(cl.least, len(cl.tasks(running)))
		for _, op := range cl.ops() {
			cl.do(func(tx *store.Tx) { cl.advanceOp(tx, *tx.VolumeOp(op.ID)) })
		}
	}
}

func (cl *dataCluster) recordStarts(tx *store.Tx) {
	started := slices.DeleteFunc(tx.Tasks(), func(t *store.Task) bool { return !tasklife.Started(t) || t.Status.ContainerStatus != nil })
	for _, t := range started {
		next := *t
		next.Status.ContainerStatus = &swarm.ContainerStatus{}
		tx.Update(&next)
		for _, name := range volumes.Mounted(tx.View, t) {
			if home := cl.data[name]; home != "" && home != t.NodeID {
				cl.Errorf("a task started on %s, but %s is on %s", t.NodeID, name, home)
			} else if volumes.SlotVolumes(tx.Service(t.ServiceID), name) != nil {
				cl.data[name] = t.NodeID
			}
		}
	}
	volumes.Record(tx, started, nil)
}

func (cl *dataCluster) advanceOp(tx *store.Tx, op store.VolumeOp) {
	if op.Ended() {
		return
	}
	switch waits, err := volumes.Ready(tx.View, &op); {
	case op.Cancel != "":
		op.Phase, op.Error = store.OpFailed, op.Cancel
	case op.Phase == cl.limit:
		return
	case op.Phase == store.OpQueued:
		op.Phase = store.OpCopying
	case op.Phase == store.OpCopying && err != nil:
		op.Phase, op.Error = store.OpFailed, err.Error()
	case op.Phase == store.OpStarting && volumes.Healthy(tx.View, &op) != "" && volumes.Overtaken(tx.View, &op) != nil:
		op.Phase = store.OpFailed
	case op.Phase == store.OpCopying && waits == "":
		op.Phase = store.OpHolding
	case op.Phase == store.OpHolding && volumes.Stopped(tx.View, &op) == "":
		if volumes.Switch(tx, &op) != nil {
			op.Phase = store.OpFailed
			break
		}
		op.Phase, op.Switched = store.OpStarting, true
		for _, name := range op.Volumes {
			if cl.data[name] != "" {
				cl.data[name] = op.To
			}
		}
	case op.Phase == store.OpStarting && volumes.Healthy(tx.View, &op) == "":
		op.Phase = store.OpDone
	default:
		return
	}
	op.Since = time.Now()
	tx.Update(&op)
}

// ops returns the operations, oldest first.
func (cl *dataCluster) ops() (ops []*store.VolumeOp) {
	cl.store.View(func(v *store.View) { ops = v.VolumeOps() })
	slices.SortFunc(ops, func(a, b *store.VolumeOp) int { return a.CreatedAt.Compare(b.CreatedAt) })
	return ops
}

// request creates an operation on the volume "data", unless another one is in the way.
func (cl *dataCluster) request(action store.VolumeAction, from, to string) {
	cl.do(func(tx *store.Tx) {
		volumes.Create(tx, &store.VolumeOp{
			ID: store.NewID(), Action: action, Cause: store.ByRequest, Volumes: []string{"data"}, Service: "web", From: from, To: to, Phase: store.OpQueued,
		})
	})
}

// failOps ends all operations that have not ended.
func (cl *dataCluster) failOps() {
	cl.do(func(tx *store.Tx) {
		for _, op := range tx.VolumeOps() {
			if next := *op; !op.Ended() {
				next.Phase, next.Since, next.Error = store.OpFailed, time.Now(), "no space"
				tx.Update(&next)
			}
		}
	})
}

func (cl *dataCluster) expectOps(phases ...store.VolumePhase) {
	cl.Helper()
	ops := cl.ops()
	if !slices.EqualFunc(ops, phases, func(op *store.VolumeOp, p store.VolumePhase) bool { return op.Phase == p }) {
		for _, op := range ops {
			cl.Logf("%+v", *op)
		}
		cl.Fatalf("want operations in the phases %v", phases)
	}
}

func (cl *dataCluster) expectRunning(node string) {
	cl.Helper()
	cl.expect(1, "running on "+node, func(t *store.Task) bool { return running(t) && t.NodeID == node })
}

func (cl *dataCluster) expectSaying(text string) {
	cl.Helper()
	var errs []string
	for _, t := range cl.tasks(tasklife.Wanted) {
		errs = append(errs, t.Status.Err)
	}
	if !strings.Contains(strings.Join(errs, "\n"), text) {
		cl.Fatalf("the tasks say %q, want %q", errs, text)
	}
}

func (cl *dataCluster) expectAtLeast(tasks int) {
	cl.Helper()
	if cl.least < tasks {
		cl.Fatalf("at one time %d tasks ran, want at least %d", cl.least, tasks)
	}
}

func constrain(constraints ...string) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) {
		s.TaskTemplate.ForceUpdate++
		s.TaskTemplate.Placement = &swarm.Placement{Constraints: constraints}
	}
}

func withLabel(key, value string) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) { s.Labels = map[string]string{key: value} }
}

func restoreNode(n *store.Node) {
	n.Status.State, n.Spec.Availability, n.Stopping = swarm.NodeStateReady, swarm.NodeAvailabilityActive, false
}

func pauseNode(n *store.Node) { n.Spec.Availability = swarm.NodeAvailabilityPause }
