// Package volumes tracks which nodes have the data of each volume, so that tasks run where their data is.
//
// # Ownership
//
// A volume belongs to a slot if it is named, writable and on the node's own disk, and if the service has one replica or
// the volume's name contains the slot (mounts.go). Replicas that write to the same volume own it together
// (replicas.go). If a task writes data for which its spec names no volume, the cluster keeps a volume for that data
// (kept.go).
//
// A copy is a volume on one node, and the store has an object for each copy. Nodes report which copies exist
// (inventory.go). When a task starts, its service becomes the owner of the task's copies on that node (record.go). The
// store records owners by service name, so that ownership outlives "stack rm".
//
// # Placement
//
// The scheduler asks a [Locator] where the data of a task is (home.go). Other services that mount a slot's volume run
// on the same node (sharing.go), even before the volume exists (company.go).
//
// # Missing data
//
// A name does not identify data, so each owned copy has a volume ID that its node checks. If the node reports no ID or
// a different one, the copy counts as missing (identity.go). So does a copy whose data is older than the cluster has
// recorded (history.go). Tasks wait for a missing copy until a user restores, removes or releases it (release.go).
//
// # Operations
//
// An operation (store.VolumeOp), such as a move or a restore, works on a group of volumes that tasks use together
// (group.go). It keeps tasks from starting on these copies, and changes the owners (operation.go). Between its phases,
// it waits for the tasks (phases.go). leaving.go decides which copies move because of a drain or a constraint.
//
// DESIGN.md lists all safeguards for data.
package volumes
