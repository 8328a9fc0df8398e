package operations

import (
	"cmp"
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
)

// This many operations with the same action run at once. So a night of backups does not delay a restore.
const perNode, perCluster = 2, 8

// yieldTime is how long an operation without progress keeps those of other stacks waiting. Its users can make it hang for hours.
const yieldTime = time.Minute

// load is the work that is going on.
type load struct {
	copies map[string]bool // by store.VolumeKey
	counts map[lane]int
}

// lane is an action on a node, or in the whole cluster if node is empty. With a tenant, it counts the operations that delay no other.
type lane struct {
	action       store.VolumeAction
	node, tenant string
}

// add counts an operation. One that only waits for its tasks takes no room, because they may need the data of one that is queued.
// If tenant is not empty, it takes room only from that one.
func (l load) add(op *store.VolumeOp, tenant string) {
	room := 1
	if op.Phase == store.OpStarting {
		room = 0
	}
	l.counts[lane{op.Action, "", tenant}] += room
	for _, node := range nodesOf(op) {
		l.counts[lane{op.Action, node, tenant}] += room
		for _, name := range op.Volumes {
			l.copies[store.VolumeKey(name, node)] = true
		}
	}
}

// admits reports whether there is room for an operation or its clean-up. An import needs none, because its client is waiting to send.
func (l load) admits(op *store.VolumeOp, tenant string) bool {
	taken := func(node string) int {
		return l.counts[lane{op.Action, node, ""}] + l.counts[lane{op.Action, node, tenant}]
	}
	full := taken("") >= perCluster
	for _, node := range nodesOf(op) {
		full = full || taken(node) >= perNode
		if slices.ContainsFunc(op.Volumes, func(name string) bool { return l.copies[store.VolumeKey(name, node)] }) {
			return false
		}
	}
	return !full || op.Ended() || op.Action == store.ImportVolumes
}

// nodesOf returns the IDs of the nodes that take part in an operation.
func nodesOf(op *store.VolumeOp) []string {
	return slices.DeleteFunc(slices.Compact([]string{op.From, op.To}), func(id string) bool { return id == "" })
}

// tenantOf returns the stack of an operation's service, or else the name of that service or of a volume.
func tenantOf(v *store.View, op *store.VolumeOp) string {
	if s := v.ServiceByName(op.Service); s != nil {
		return cmp.Or(s.Stack(), op.Service)
	}
	return op.Volumes[0]
}
