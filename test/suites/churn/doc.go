// Package churn changes a cluster while clients continuously make calls. A printed seed determines the steps: services are scaled and updated, a node is drained,
// a container or a daemon is killed, or a node is cut off. Each client records its calls (package probe). The test compares them with the state of the cluster:
//
//   - A regular step of an operator causes no failed request.
//   - After any step, wrong answers end within a second after all nodes have acknowledged the managers' changes. No name or address may lead to a task that has
//     ended, or miss one that serves. This also holds on overloaded machines.
//   - An open connection, idle or not, lasts as long as its task. No step may end a connection to a task that it does not affect.
//
// The clients use TCP and UDP. Some run on a machine outside of the cluster and call the published ports of each node. Others run in containers on the nodes that
// no step affects. They call the service by name and by virtual IP, and resolve its name. Failures during other steps are logged, but do not fail the test unless
// they last too long.
package churn
