package volumes

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"reflect"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/volumes/database"
)

const claimsPerSecond, claimsBurst = 50, 200

// Servers returns the handler of protocol.PathServers. It lets one task at a time serve a data directory on shared storage.
// barrier waits until the store is up to date.
func Servers(s *store.Store, p store.Proposer, barrier func(context.Context) error) http.HandlerFunc {
	limit := rpc.NewRateLimiter(claimsPerSecond, claimsBurst)
	var turn sync.Mutex // it only saves attempts
	return rpc.Handler(func(ctx context.Context, in protocol.DataLockRequest) (reply protocol.ServerReply, err error) {
		node := rpc.Peer(ctx).NodeID
		err = limit.Wait(ctx, node, 1)
		// Another manager may store a claim at the same time. So a claim holds only if it still has no rival once it is stored.
		for changed := true; changed && err == nil; {
			if err = barrier(ctx); err != nil {
				break
			}
			turn.Lock()
			err = store.Transact(ctx, s, p, func(tx *store.Tx) (err error) {
				reply, err = claimServer(tx, node, in)
				changed = tx.Len() > 0
				return err
			})
			turn.Unlock()
		}
		return reply, err
	})
}

// claimServer stores the claim of a task, or withdraws it and names the holder.
func claimServer(tx *store.Tx, nodeID string, in protocol.DataLockRequest) (reply protocol.ServerReply, _ error) {
	t := tx.Task(in.TaskID)
	if t == nil || t.NodeID != nodeID {
		return reply, conflict("the task is not assigned to this node")
	}
	for o := range tx.EachTaskOfService(t.ServiceID) {
		if in.Server.Dir != "" || o.Serves == nil {
			continue
		}
		if locks := o.Serves.Name == database.Locker; locks && WatchOf(tx.View, t).Locks || !locks && o.Serves.Command == in.Server.Command {
			in.Server = o.Serves.Server
		}
	}
	data := in.Mounts.Locate(in.Server.Dir)
	if data == "" {
		if first := onTrial(tx.View, t); first != nil && in.Server.Scripted && !in.Running {
			reply = protocol.ServerReply{Server: in.Server, Holder: first.ID + " on node " + nodeName(tx.View, first.NodeID)}
		}
		return reply, nil
	}
	next := *t
	next.Serves = &database.DataLock{Server: in.Server, Data: fmt.Sprintf("%.16x", sha256.Sum256([]byte(data))), OwnDisk: in.OwnDisk}
	for o := range tx.EachTask() {
		sameReplica := o.ServiceID == t.ServiceID && o.Slot == t.Slot && (t.Slot > 0 || o.NodeID == nodeID)
		same := o.ID != t.ID && o.Serves != nil && o.Serves.Data == next.Serves.Data && (sameReplica || o.Serves.Sole() && next.Serves.Sole())
		if same && MayServe(tx.View, o) && (!in.Running || tasklife.Started(o)) {
			reply = protocol.ServerReply{
				Server: in.Server, Holder: o.ID + " on node " + nodeName(tx.View, o.NodeID), Stopping: !tasklife.Wanted(o),
				Predecessor: sameReplica && !o.Hook() && !t.Hook(),
			}
			if !placement.Reached(tx.Node(o.NodeID)) {
				reply.Holder, reply.Stopping, reply.Predecessor = reply.Holder+", which may only be cut off,", false, false
			}
		}
	}
	if reply.Holder != "" && !in.Running {
		next.Serves = nil
	}
	if !reflect.DeepEqual(next.Serves, t.Serves) {
		tx.Update(&next)
	}
	return reply, nil
}

// onTrial returns the replica that has yet to show whether the service is a database, or nil if t may start.
func onTrial(v *store.View, t *store.Task) (first *store.Task) {
	for o := range v.EachTaskOfService(t.ServiceID) {
		switch {
		case o.ID == t.ID, o.SpecVersion != t.SpecVersion, o.Hook(), tasklife.Ended(o), !placement.Reached(v.Node(o.NodeID)):
		case tasklife.Started(o) && time.Since(o.UpdatedAt) > database.Trial:
			return nil
		case tasklife.Started(o), first == nil && o.DesiredState == swarm.TaskStateRunning && o.ID < t.ID:
			first = o
		}
	}
	return first
}

// MayServe reports whether the server of a task may still run on shared storage. A node that is down may only be cut off from the managers,
// so its claim lasts until the task's lease has expired, or the node has left or was removed.
func MayServe(v *store.View, t *store.Task) bool {
	n := v.Node(t.NodeID)
	if t.Serves == nil || n == nil || tasklife.Ended(t) {
		return false
	}
	return placement.Reached(n) || n.Why() != reasons.Left && (!t.Fenced || tasklife.Leased(t))
}
