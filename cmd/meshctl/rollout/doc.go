// Package rollout waits until changed services run as requested, and explains why if they do not.
//
// Waiter polls the API. Package result turns each observation of a service into a verdict. A stack
// has succeeded only when the leader has stored that.
package rollout
