// Package target manages the backup target, which is the folder or S3 bucket that holds the backups of volumes. Each manager has a
// [Server], which configures the target, and lists and removes backups. The leader also checks, prunes and repairs the repositories.
//
// A target has this layout:
//
//	TARGET/PATH/                        the restic repository of one volume
//	TARGET/_meshd/target.json           the ID of the target, and a check of its password
//	TARGET/_meshd/backups/PATH/N-ID     one accepted backup
//
// The list of backups is in the target and not in raft, because a restored cluster must find the backups that are newer than its state.
//
// Nodes never connect to the target, because a worker with the keys of a bucket could delete all backups. Instead, the leader gives a node
// a [Grant] for one repository, and serves that repository with restic's REST protocol. The node can read files, and add files that are
// named by their hash. The node's snapshots stay in the leader's memory until the leader accepts one, and its key and its locks are never
// stored. The leader uses grants for its own runs of restic too.
//
// Several clusters may share a target, such as a cluster and its restored copy. Each cluster expires only its own backups. Locks in
// restic's format keep one cluster from pruning while another writes.
//
//	GOROUTINE           STARTED BY    ENDS WITH
//	renewal of a lock   Server.Grant  Grant.Close
//	check, prune, scan  Server.Lead   its work, or ctx
//
// # Limits
//
//   - The password of a target cannot change.
//   - Each running backup needs about 3 Mbit/s, because restic repeats an upload that waits for five minutes.
//   - If users run restic on the target themselves, its lock can make backups fail. The lock expires 30 minutes after that process was
//     killed.
package target
