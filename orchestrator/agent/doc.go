// Package agent runs the tasks that the managers assign to a node.
//
// This package is internal to meshd. Other modules should not import it.
//
// The agent holds a session with one manager at a time. Messages from the manager
// update the clusterView (nodes, networks and assignments), which is passed on to the
// data plane. Each assigned task has a worker, which drives its container one step at a
// time; next in decide.go chooses the step from the task's state, its desired state and
// the state of the container.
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
// | goroutine | owns                                    | ends
// |
// |-----------|-----------------------------------------|---------------------------------------|
// | Run       | the workers and orphans                 | with its context, after all others
// |
// | engine    | Engine.Run: events of the engine        | with Run
// |
// | session   | stream from a manager, choice of manager | with Run
// |
// | flusher   | delivery of the status queue            | with its session
// |
// | acker     | acknowledgements, which are heartbeats  | with its session
// |
// | pruner    | unused networks of the engine           | with Run
// |
// | renewer   | the leases of fenced tasks              | with Run
// |
// | saver     | the file of assignments                 | with Run, after a last write
// |
// | worker    | status and container of one task        | when the task is removed, or with Run
// |
//
// Locks: Agent.mu guards the workers, clusterView.mu the cluster view, reports.mu the
// status queue, and worker.mu the assignment and status of a worker. Agent.mu may be held
// while one of the others is taken, but not the other way round. None of them is held during a
// call that can block.
package agent
