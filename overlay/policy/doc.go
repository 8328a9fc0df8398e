// Package policy defines the rules of network policy, and decides which connections they allow. It is pure.
//
// A node checks a connection where it leaves or enters one of its containers, with the addresses that the container sees. Each
// check applies the rules of both ends. The node of a new task has a state at least as new as that task, so the task inherits
// no right with its address, however old the state of the other node is.
//
// [Decide] is the reference. Each data path implements it as a [Filter].
package policy
