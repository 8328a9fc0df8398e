// Package disk reads and replaces the data of volumes on a node, on behalf of the leader. The leader sends an [Order], which is a
// long-running request with progress reports. [Client] is the leader's side, and [Node] is the node's side.
//
// New data first goes into a staging directory, which is on the same disk as the engine's volumes, and which no task can mount. Once the
// data is complete and synced, the node installs it by renaming the directory. The node never deletes the former data, but sets it aside as
// a volume with a new name.
//
//	another node, a backup, an archive ──► staging ── install ──► NAME ── set aside ──► NAME.old-TIME
//
// The staging directory is no volume, because the engine cannot rename volumes, and prunes unused ones.
//
// An order may arrive twice, or late from a former leader. A journal makes that harmless, because it lets an operation install at most
// once, and do nothing after it was discarded. The node completes an interrupted install by itself, and starts no task with these volumes
// until then.
//
// The node also remembers which volumes have moved away (guard.go), because the managers forget that when an earlier cluster state is
// restored.
//
//	GOROUTINE                   STARTED BY               ENDS WITH
//	an order and its heartbeat  net/http                 its request, or when the leader stops renewing it
//	watch of the free space     Node.Fill, Node.Scratch  the call
//	renewals                    Order.Give               the call
package disk
