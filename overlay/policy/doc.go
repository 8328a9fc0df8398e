// Package policy defines the rules of network policy, and decides which connections they allow. Its functions are pure.
//
// A node checks a connection where it leaves or enters one of its containers, with the addresses that the container
// sees. Each check applies the rules of both ends. The node of a new task always has a state that includes that task.
// So a task never inherits permissions from the previous user of its address, even if the node at the other end has an
// old state.
//
// [Decide] is the reference implementation. Each data path implements the same decision as a [Filter].
package policy
