// Package scheduler assigns pending tasks to nodes.
//
// A node qualifies for a task if it passes every filter. Such a node is ready and active, has the
// resources and the host-mode ports, satisfies the constraints, supports the platform, and has not
// reached the limit of replicas per node. Among the nodes that qualify, each placement preference
// selects the branch with the fewest tasks of the service. Within it, the scheduler prefers nodes
// on which the task did not fail repeatedly, then nodes with fewer tasks of the service, then nodes
// with fewer tasks.
//
// A task with volumes of its own goes to the node that has them (volumes.go). A task that replaces a running task may
// take its place (successor.go). If a drain or a constraint excludes the node with the volumes, the scheduler chooses
// another (destination.go) and creates the operation that moves them (moves.go).
//
// A slot that can run on only one node keeps its reservation there (pins.go), and may displace other tasks
// (displace.go). Of the other waiting tasks, first replicas go first (priority.go). After a node has rejected
// a task, the next attempt goes elsewhere (rejections.go).
//
// If no node qualifies, the task stays pending, and its status lists how many nodes
// failed which filter. The scheduler retries it when a node changes or a resource is
// released. Tasks of global services are created for a node, and the filters only
// decide whether they may run there.
//
// The cost of placing a task does not depend on the size of the cluster. An index
// (index.go) keeps the nodes that a set of rules allows sorted by load, and the first
// one without a task of the service is taken. Only if there is none, all nodes are
// ranked, once for all waiting tasks of a version (rank.go).
//
// The scheduler tracks the resources of the nodes (node.go) from store events. It
// counts new assignments immediately, and reverts those that could not be stored.
package scheduler
