// Package agent runs the tasks that the managers assign to a node.
//
// The agent holds a session with one manager at a time. Messages from the manager update the
// clusterView (nodes, networks and assignments), which is passed on to the data plane. Each
// assigned task has a worker, which drives its container one step at a time. The function next
// (decide.go) chooses the step from the task's state, its desired state and the state of the
// container. If a service has a primary, the agent also checks regularly whether its task is the
// primary (primarycheck.go, package primary).
//
// Workers queue the status of their tasks, and the queue is sent while there is a session.
// The agent acknowledges the network revisions that the kernel has applied, when they
// change and with every heartbeat. An acknowledgement is also the node's own heartbeat.
// Without a manager, all tasks continue to run, except for fenced ones (leases.go).
//
// Containers outlive the agent. A new agent lists the containers with the node's label and
// continues from there. It removes containers of tasks that are no longer assigned, but
// only after a manager has sent the assignments.
//
// Run owns the workers and the containers without a worker. It returns after its goroutines have ended. The main ones
// are:
//
//	engine    follows the events of the engine (Engine.Run)
//	session   chooses a manager and reads its stream
//	flusher   delivers the status queue, until its session ends
//	acker     sends acknowledgements, until its session ends
//	pruner    removes unused networks of the engine
//	renewer   renews the leases of fenced tasks
//	saver     writes the file of assignments, once more at the end
//	worker    owns the status and the container of one task, until the task is removed
//
// Agent.mu guards the workers, clusterView.mu the cluster view, reports.mu the status queue, and
// worker.mu the assignment and status of a worker. Agent.mu may be held while one of the others is
// taken, but not the other way round. None of them is held during a call that can block.
package agent
