package allocator

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// In services with the label mesh.stable-ip, a slot keeps its addresses when its task is
// replaced. The last task with addresses holds them for the slot, even after it has ended
// or was removed, until its successor takes them over. They are only released when the slot
// ends, because the service is scaled down or removed, or when the label is removed.
//
// No two running tasks have the same address, so a successor waits until the holder has
// stopped. A holder on a node that is down may still run, but nothing reaches it. The batch
// that gives its addresses to the successor removes them from the holder.

// slotKey identifies a slot by its number or, in a global service, by its node.
type slotKey struct {
	service string
	slot    int
	node    string
}

func slotKeyOf(t *store.Task) slotKey {
	p := slotKey{service: t.ServiceID, slot: t.Slot}
	if t.Slot == 0 {
		p.node = t.NodeID
	}
	return p
}

// holder is the newest task of a slot that has addresses.
type holder struct {
	task    string
	created time.Time
	// ended is set if the task has ended or was removed from the store.
	ended bool
}

// waitingError is the status of a task that will get its addresses soon without
// intervention.
type waitingError string

func (w waitingError) Error() string { return string(w) }

// observeTask updates the allocations of a stored task. gone is set if it was removed.
func (al *allocations) observeTask(t *store.Task, gone bool) error {
	if t.ServiceID == "" {
		if gone || tasklife.Ended(t) {
			return al.setAddrs(attachmentOwner(t.ID), nil)
		}
		return al.setAddrs(attachmentOwner(t.ID), reservationsOfTask(t))
	}
	if tasklife.In(t, tasklife.Standby) {
		return nil
	}
	ended := gone || tasklife.Ended(t)
	if t.Hook() { // it has no slot
		if ended {
			return al.setAddrs(t.ID, nil)
		}
		return al.setAddrs(t.ID, reservationsOfTask(t))
	}
	slotEnds := t.DesiredState == swarm.TaskStateRemove // a scale-down or the end of the service
	want, at := reservationsOfTask(t), slotKeyOf(t)
	h := al.slots[at]
	newest := h.task == "" || h.task == t.ID ||
		cmp.Or(t.Order().Compare(h.created), cmp.Compare(t.ID, h.task)) > 0
	stable := al.stable[t.ServiceID]
	switch {
	case newest && ended && slotEnds:
		want = nil
		if h.task == t.ID || h.ended { // the slot has ended, and no successor will need the addresses
			delete(al.slots, at)
			if err := al.setAddrs(h.task, nil); err != nil {
				return err
			}
		}
	case newest && (len(want) > 0 || len(al.claims[t.ID]) > 0):
		al.freed = al.freed || stable && ended && !h.ended
		if err := al.takeOverSlot(at, t, ended, want); err != nil {
			return err
		}
		switch {
		case gone && stable:
			want = al.claims[t.ID]
		case ended && !stable:
			want = nil
		}
	default:
		// The task is older than the holder. Its addresses belong to the holder now, or are
		// free.
		want = slices.DeleteFunc(want, func(c reservation) bool { return ended || al.owners[c] == h.task && h.task != t.ID })
	}
	return al.setAddrs(t.ID, want)
}

// takeOverSlot makes a task the holder of its slot.
func (al *allocations) takeOverSlot(at slotKey, t *store.Task, ended bool, addrs []reservation) error {
	former := al.slots[at]
	al.slots[at] = holder{t.ID, t.Order(), ended}
	if former.task == t.ID || !al.stable[at.service] {
		return nil
	}
	al.transfer(former.task, t.ID, addrs)
	if former.ended {
		return al.setAddrs(former.task, nil) // releases the addresses that the slot no longer needs
	}
	return nil
}

// setStable records whether the slots of a service keep their addresses.
func (al *allocations) setStable(id string, stable bool) {
	if stable {
		al.stable[id] = true
		return
	}
	if !al.stable[id] {
		return
	}
	delete(al.stable, id)
	for at, h := range al.slots {
		if at.service == id && h.ended {
			_ = al.setAddrs(h.task, nil) // cannot fail, because it only releases addresses
			delete(al.slots, at)
		}
	}
}

// transfer moves the listed addresses from one owner to another, as far as it has them.
func (al *allocations) transfer(from, to string, addrs []reservation) {
	var left []reservation
	for _, c := range al.claims[from] {
		if slices.Contains(addrs, c) {
			al.claims[to] = append(al.claims[to], c)
			al.owners[c] = to
		} else {
			left = append(left, c)
		}
	}
	if al.claims[from] = left; left == nil {
		delete(al.claims, from)
	}
}

// inheritAddrs gives a task the addresses of its slot. If the former task is on a node that
// cannot report its end, lost is that task without its addresses. Otherwise it is nil.
func (al *allocations) inheritAddrs(v clusterState, t *store.Task) (lost *store.Task, err error) {
	at := slotKeyOf(t)
	h := al.slots[at]
	if !al.stable[t.ServiceID] || t.Hook() || h.task == "" || h.task == t.ID {
		return nil, nil
	}
	if old := v.Task(h.task); old != nil && !tasklife.Ended(old) {
		n := v.Node(old.NodeID)
		switch {
		case tasklife.Wanted(old):
			return nil, nil // the old task continues, so the new one gets its own addresses
		case !tasklife.Placed(old):
		case n == nil || n.Status.State == swarm.NodeStateDown:
			next := *old
			next.NetworksAttachments = nil
			lost = &next
		default:
			return nil, waitingError(fmt.Sprintf("waiting for %s to stop and release its addresses (label %s)", nameOf(v, h.task), label.StableIP))
		}
	}
	given := slices.Clone(al.claims[h.task])
	al.transfer(h.task, t.ID, given)
	al.slots[at] = holder{task: t.ID, created: t.Order()}
	al.undo = append(al.undo, func() {
		al.transfer(t.ID, h.task, given)
		al.slots[at] = h
	})
	return lost, nil
}
