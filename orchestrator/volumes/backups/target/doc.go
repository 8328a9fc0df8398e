// Package target is the managers' side of the target that holds the backups of volumes.
//
//	TARGET/PATH/                        a repository of restic, for one volume
//	TARGET/_meshd/target.json           the ID of the target, and a check of its password
//	TARGET/_meshd/backups/PATH/N-ID     one accepted backup
//
// Nodes never reach the target. The leader gives a node a Grant for one repository, and serves restic's REST protocol for it. The node
// can read, and add files that are named by their hash. Its snapshots stay in the leader's memory until one is accepted, and its key
// and its locks are never stored. The leader runs restic under such grants too, to check, prune and repair.
//
// Several clusters may share a target, such as one and its restored copy. Each expires only its own backups, and locks in restic's
// format keep one from pruning while another writes.
//
// The password of a target cannot change. Each running backup needs about 3 Mbit/s, because restic repeats an upload that waits for five
// minutes. A lock of the user's own restic can make backups fail, and expires 30 minutes after that process was killed.
//
//	GOROUTINE           STARTED BY  ENDS WITH
//	renewal of a lock   Grant       Close
//	check, prune, scan  Lead        its work, or ctx
//
// A worker with the keys of a bucket could delete all backups. Their list is in the target and not in raft, because a restored cluster must find
// those that are newer than its state.
package target
