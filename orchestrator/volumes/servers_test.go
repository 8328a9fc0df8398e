package volumes

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/database"
)

func TestClaimOutlastsPartition(t *testing.T) {
	r := newIdentityRig(t)
	r.do(func(tx *store.Tx) {
		n := *tx.Node("n1")
		n.Status.State = swarm.NodeStateDown
		tx.Update(&n)
	})
	for name, c := range map[string]struct {
		node, lease  string
		fenced, want bool
	}{
		"cut off":           {node: "n1", want: true},
		"with a lease":      {node: "n1", fenced: true, lease: "db.1", want: true},
		"after its lease":   {node: "n1", fenced: true},
		"on a removed node": {node: "gone"},
	} {
		task := &store.Task{Serves: &database.DataLock{}, Fenced: c.fenced, Lease: c.lease}
		task.NodeID, task.Status.State = c.node, swarm.TaskStateRunning
		r.store.View(func(v *store.View) {
			if got := MayServe(v, task); got != c.want {
				t.Errorf("%s: may serve: %v", name, got)
			}
		})
	}
}

func TestSecondReplicaOnSharedStorage(t *testing.T) {
	redis, script := database.Server{Name: "Redis", Dir: "/data"}, database.Server{Scripted: true}
	for name, c := range map[string]struct {
		server         database.Server
		ownDisk, waits bool
	}{
		"on a file server":           {server: redis, waits: true},
		"on the disks of the nodes":  {server: redis, ownDisk: true},
		"a script in a database":     {server: script, waits: true},
		"an application with upload": {},
	} {
		r := newIdentityRig(t)
		for i, id := range []string{"first", "second"} {
			task := &store.Task{}
			task.ID, task.ServiceID, task.Slot, task.NodeID = id, "kv", i+1, "n1"
			task.DesiredState, task.Status.State = swarm.TaskStateRunning, swarm.TaskStateReady
			r.do(func(tx *store.Tx) { tx.Create(task) })
			r.do(func(tx *store.Tx) {
				claim := protocol.DataLockRequest{
					TaskID: id, Server: c.server, Mounts: database.Mounts{"/data": "plugin:kv"}, OwnDisk: c.ownDisk && i == 0,
				}
				if reply, err := claimServer(tx, "n1", claim); err != nil || (reply.Holder != "") != (c.waits && i > 0) {
					t.Errorf("%s: the %s task gets %+v, %v", name, id, reply, err)
				}
			})
		}
	}
}
