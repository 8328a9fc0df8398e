// Package reaper removes objects from the store that are no longer needed: ended tasks
// that are marked for removal, tasks that never reached a node, the task history beyond
// the cluster's limit, and versions of task templates that neither a task nor a rollback
// can use.
//
// It never removes a task that may still run, because its addresses, ports and resources
// would be given to others. If the node of a task is down, the task is only removed when
// that is its desired state. If such a node returns, it gets its current list of tasks
// and stops all others.
//
// The newest task of each slot is always kept, because it shows whether the slot is
// finished (see package services).
package reaper
