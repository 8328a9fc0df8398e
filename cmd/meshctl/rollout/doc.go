// Package rollout waits until changed services run as requested, and explains why if they do not.
//
// Waiter polls the API, and package orchestrator/deploy/result decides from each observation whether a service has succeeded or failed. For
// a stack, Waiter also waits until the leader has stored the result in the stack's history.
package rollout
