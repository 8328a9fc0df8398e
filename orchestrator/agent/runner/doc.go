// Package runner runs tasks as containers of the node's Docker Engine. It is the only
// package that imports the client of the engine.
//
// This package is internal to meshd. Other modules should not import it.
//
// Each task becomes one container. spec.go maps a task to the options of its container and
// is free of side effects. networks.go creates the engine's networks on demand, with the
// driver "meshd". The managers assign the addresses, so the engine's own IPAM only checks
// them. The engine's restart policies are not used, because the orchestrator decides
// whether a task is replaced.
//
// The state of containers comes from one event stream per node (events.go), without
// polling. Each container that someone waits for has a watch. After an interruption of the
// stream, all watches inspect their containers, so that no change is lost when the engine
// restarts.
//
// | goroutine | owns                              | ends             |
// |-----------|-----------------------------------|------------------|
// | Run       | the event stream; started by the  | with its context |
// |           | agent                             |                  |
// | pull      | one pull (pull_shared.go)         | with its tasks   |
// | probe     | one outage (pull_offline.go)      | with it or Close |
//
// Secrets and configs are files in memory (secrets.go, memory_linux.go). Each is mounted
// separately and removed when the container has stopped. Their templates are expanded here
// (payload.go), where the node and the slot of the task are known.
//
// Locks: hub.mu guards the set of watches, and watch.mu one watch; it is taken under
// hub.mu. Runner.mu guards the known engine networks, the tasks of the containers, and the
// creation of the file system in memory.
package runner
