// Package volumes keeps tasks with their data.
//
// A volume belongs to a slot if it is named, writable and on the node's own disk, and the service has one replica or the name contains the
// slot (mounts.go). The store has an object for each copy of a volume. Nodes report which copies exist (inventory.go). When a task starts,
// its service becomes the owner of the copies on that node (record.go). Owners are names of services, so that they outlive "stack rm". The
// scheduler asks where the data of a task is (home.go).
//
// A name does not identify data, so each owned copy has a mark that its node checks. If the node reports none or another, the copy is
// missing, and its tasks wait (identity.go) until a user restores, removes or releases it (release.go). The same holds for a copy
// with older data than the cluster knew (history.go).
//
// Data for which a spec names no volume gets a kept one (kept.go). Replicas that write to one volume own it together (replicas.go).
//
// Other services that mount a slot's volume run on its node (sharing.go), also before it exists (company.go).
//
// An operation (store.VolumeOp) works on a group of volumes that tasks use together (group.go). It bars tasks from their copies and
// changes the owners (operation.go), and waits for the tasks between its phases (phases.go). leaving.go says what a drain or a
// constraint moves.
//
// DESIGN.md lists all guards around data.
package volumes
