// Package dispatcher sends nodes their tasks and networks, and receives their status reports. It is the manager's side
// of package protocol. Every manager serves the sessions of the nodes that connected to it, from its own replica of the
// store. Only drains need the leader. It passes heartbeats and acknowledgements to package liveness, which decides
// whether nodes are alive.
//
// # Sessions
//
// One watcher of the store serves all sessions (loop.go). Each commit is reduced to a changeSet:
// tasks by node, services and endpoints by network, and nodes. It marks what is stale in the feeds
// of the networks (feed.go) and in the sessions, and wakes the sessions that it affects. A session
// (session.go) is the goroutine of an HTTP request. It reads from the feeds what changed since its
// last message (subscription.go), and compares its stale tasks with those that it has sent. Package
// render builds the contents. Sessions have no queue of messages. A slow node delays no others and
// costs little memory. Its next message contains more changes, or a snapshot.
//
// Changes that many sessions send are collected and encoded once (package changelog). If a manager has many sessions,
// it delays the changes that are not urgent for a session, and sends several together (urgency.go). A node that comes
// from another manager gets only the nodes that changed meanwhile (package roster). The number of sessions that send at
// once is limited (slots.go).
//
// # Revisions
//
// The revision of a network is a raft index. Revision n has all changes up to index n, and may have
// later ones, because a feed is built from the newest state. It is valid until a commit changes the
// network, so a new session may use any index up to the newest applied commit. Revisions of
// different managers can therefore be compared. A node that moves to a manager that lags ignores
// revisions older than its own.
//
// # Network policy
//
// Services and endpoints carry their effective policy, so the revisions of networks cover it. policy.go finds the policies that a commit
// may have changed, and enforcement.go the nodes that have not acknowledged them. revocations.go does the same for other changes that
// take access away.
//
// # Trust
//
// A node gets only what its own tasks and attachments need. What it reports is checked against them
// before it is stored: statuses (taskstatus.go), containers (package attachments), names and addresses
// (description.go, package identity). Sizes and rates are limited (pace.go and the
// limits in package protocol).
//
// # Concurrency
//
//	GOROUTINE                  OWNS                                ENDS
//	Run: watchStore            the watcher of the store            ctx of Run
//	Run: recordReports         the reports that wait to be stored  ctx of Run
//	Run: liveness.Monitor.Run  the leases                          ctx of Run
//	followRevocations          the nodes that lack a revocation    when none does
//	session, one per request   what the session has sent           request or Run
//
// Lock order: keyLocks (held while a change is proposed), the store's lock, cache.commitMu,
// cache.mu. No other lock is taken while Dispatcher.mu or session.mu is held.
package dispatcher
