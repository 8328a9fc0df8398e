package fence

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// term holds the leases during one term of a leader.
type term struct {
	cfg      Config
	proposer store.Proposer
	// added wakes run when there is a new lease.
	added chan struct{}

	// mu is taken while the store is locked, not the other way round.
	mu sync.Mutex
	// leases maps replicas to their holders. A lease is here before it is stored, because a proposal that failed may still be committed.
	leases map[string]lease
}

type lease struct {
	task    string
	renewed time.Time
}

func (l lease) expired() bool { return time.Since(l.renewed) >= Expiry }

// newTerm assumes that the previous leader has just renewed all leases.
func newTerm(cfg Config, p store.Proposer) *term {
	t := &term{cfg: cfg, proposer: p, added: make(chan struct{}, 1), leases: map[string]lease{}}
	cfg.Store.View(func(v *store.View) {
		for task := range v.EachTask() {
			if tasklife.Leased(task) {
				t.leases[task.Lease] = lease{task.ID, time.Now()}
			}
		}
	})
	return t
}

// replicaOf returns the name of a task's lease. It contains the name of the service and not its ID, so that it stays the same
// when the service is removed and created again.
func replicaOf(s *store.Service, task *store.Task) string {
	if task.Hook() {
		return s.Spec.Name + ".pre-start"
	}
	if task.Slot == 0 {
		return s.Spec.Name + "." + task.NodeID
	}
	return s.Spec.Name + "." + strconv.Itoa(task.Slot)
}

// answer decides about the leases of a node's tasks.
func (t *term) answer(ctx context.Context, node string, tasks []string) (protocol.LeaseReply, error) {
	if err := t.cfg.Confirm(ctx); err != nil {
		return protocol.LeaseReply{}, err
	}
	slices.Sort(tasks)
	tasks = slices.Compact(tasks)
	answers := map[string]protocol.LeaseAnswer{}
	var changed []string
	err := store.Transact(ctx, t.cfg.Store, t.proposer, func(tx *store.Tx) error {
		changed = nil
		for _, id := range tasks {
			task := tx.Task(id)
			if task == nil || task.NodeID != node || tasklife.Ended(task) {
				answers[id] = protocol.LeaseAnswer{Reason: "the task has exited"}
				continue
			}
			next := *task
			if answers[id] = t.decide(tx.View, &next); next.Lease != task.Lease || next.Fenced != task.Fenced {
				tx.Update(&next)
				changed = append(changed, id)
			}
		}
		return nil
	})
	if err != nil { // renewals are still valid
		for _, id := range changed {
			answers[id] = protocol.LeaseAnswer{Reason: "the managers cannot store it: " + err.Error()}
		}
	}
	return protocol.LeaseReply{Leases: answers}, nil
}

// decide grants, renews or refuses the lease of a task. If it changes the task, the answer is valid once that is stored.
func (t *term) decide(v *store.View, task *store.Task) protocol.LeaseAnswer {
	t.mu.Lock()
	defer t.mu.Unlock()
	service, replica := v.Service(task.ServiceID), task.Lease
	switch {
	case service != nil && !Requested(service.Spec.Labels):
		task.Fenced, task.Lease = false, ""
		return protocol.LeaseAnswer{Granted: true, Unfenced: true}
	case service != nil:
		replica = replicaOf(service, task)
	case replica == "":
		return protocol.LeaseAnswer{Reason: "the service was removed"}
	}
	if reason := t.obstacle(v, replica, task); reason != "" {
		return protocol.LeaseAnswer{Reason: reason}
	}
	if _, known := t.leases[replica]; !known {
		tick.Wake(t.added)
	}
	t.leases[replica] = lease{task.ID, time.Now()}
	task.Fenced, task.Lease = true, replica
	return protocol.LeaseAnswer{Granted: true}
}

// obstacle returns the reason why a task cannot have the lease of its replica now, or "" if it can.
func (t *term) obstacle(v *store.View, replica string, task *store.Task) string {
	l, known := t.leases[replica]
	if known && l.task == task.ID {
		if l.expired() {
			return "the lease has expired"
		}
		return ""
	}
	if holder := v.Task(l.task); holder != nil && mayHold(holder) {
		return fmt.Sprintf("task %s on %s holds it, until it has stopped or the lease has expired", holder.ID, nodeName(v, holder))
	}
	if task.Status.State == swarm.TaskStateRunning {
		return "" // the label is new, and a refusal would stop the task
	}
	for other := range v.EachTaskOfService(task.ServiceID) {
		sameReplica := !task.Hook() && !other.Hook() && other.Slot == task.Slot && (task.Slot != 0 || other.NodeID == task.NodeID)
		if sameReplica && other.ID != task.ID && !other.Fenced && tasklife.Placed(other) && !tasklife.Ended(other) && v.Node(other.NodeID) != nil {
			return fmt.Sprintf("task %s on %s is not fenced and may still run; if that node is gone for good, remove it with docker node rm",
				other.ID, nodeName(v, other))
		}
	}
	return ""
}

// mayHold reports whether a task has a lease, or may get it by a proposal that is under way.
func mayHold(task *store.Task) bool {
	return tasklife.Leased(task) || task.Fenced && !tasklife.Ended(task)
}

func nodeName(v *store.View, task *store.Task) string {
	if n := v.Node(task.NodeID); n != nil {
		return n.Hostname()
	}
	return "a removed node"
}

// run expires leases until ctx ends. It sleeps while there are none.
func (t *term) run(ctx context.Context) {
	for ctx.Err() == nil {
		var due <-chan time.Time
		expired, next := t.survey()
		if len(expired) > 0 {
			err := t.expire(ctx, expired)
			if err == nil {
				continue
			}
			if ctx.Err() == nil {
				t.cfg.Log.Warn("cannot store the expiry of leases, will retry", "error", err)
			}
			next = time.Now().Add(time.Second)
		}
		if !next.IsZero() {
			due = time.After(time.Until(next))
		}
		select {
		case <-ctx.Done():
		case <-t.added:
		case <-due:
		}
	}
}

// survey returns a batch of expired leases, and when the next of the others expires, or zero if there is none.
func (t *term) survey() (expired map[string]lease, next time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	expired = map[string]lease{}
	for replica, l := range t.leases {
		if !l.expired() {
			next = control.Earlier(next, l.renewed.Add(Expiry))
		} else if len(expired) < control.MaxBatch {
			expired[replica] = l
		}
	}
	return expired, next
}

// expire ends the tasks whose leases have expired. Their nodes have stopped them, but may be unable to report it.
func (t *term) expire(ctx context.Context, expired map[string]lease) error {
	var ended []*store.Task
	err := store.Transact(ctx, t.cfg.Store, t.proposer, func(tx *store.Tx) error {
		ended = nil
		for _, l := range expired {
			task := tx.Task(l.task)
			if task == nil || !mayHold(task) {
				continue
			}
			next := *task
			next.Lease = ""
			if !tasklife.Ended(task) {
				next.Status.State, next.Status.Timestamp = swarm.TaskStateShutdown, time.Now().UTC()
				next.Status.Message, next.Status.Err = "lease expired", Stopped
			}
			tx.Update(&next)
			ended = append(ended, task)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, task := range ended {
		t.cfg.Log.Warn("lease of a fenced task expired", "task", task.ID, "replica", task.Lease, "node", task.NodeID)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for replica, l := range expired {
		if t.leases[replica] == l {
			delete(t.leases, replica)
		}
	}
	return nil
}
