// Package disk carries out the leader's orders on the volumes of a node. Client is the leader's side, and Node the other.
//
// New data goes into a staging directory on the disk of the engine's volumes, which no task can mount. Once it is complete and synced, it
// is installed by renaming it. Former data is never deleted, but set aside as a volume with a new name.
//
//	another node, a backup, an archive ──► staging ── install ──► NAME ── set aside ──► NAME.old-TIME
//
// Each order may arrive twice, or late from a deposed leader. A journal makes that harmless: an operation installs at most once, and does
// nothing after it was discarded. The node completes an interrupted install by itself, and starts no task with these volumes until then.
//
//	GOROUTINE               STARTED BY     ENDS WITH
//	an order and its pulse  net/http       its request, or when the leader stops renewing it
//	watch of the reserve    Fill, Scratch  the call
//	renewals                Give           the call
//
// Staging is outside of the engine, which cannot rename a volume and prunes unused ones. The node remembers the volumes that have moved away
// (guard.go), because managers forget that when an earlier state is restored.
package disk
