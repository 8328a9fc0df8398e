// Package forward implements port forwarding from a user's computer to the tasks of a service. The service needs no published port. See
// docs/laptop.md for the manual.
//
// A manager serves the client's session (session.go), wakes the service if it sleeps (wake.go), and chooses a task for each connection
// (choose.go). The task's node then connects to the port (tunnel.go).
//
// Package forwardapi declares the endpoints, and describes the protocol. The command ("meshctl forward") is in cmd/meshctl/forward. The
// core keeps only the last step, Runner.Dial in orchestrator/agent/runner.
//
// A connection starts in the task's network namespace, so runtimes with their own network stack, such as gVisor, are not supported. If the
// task is on the network "host", the connection reaches whichever program has the port on that node.
package forward

import (
	"net/http"

	"github.com/meshd/meshd/meshd/feature"
)

// Feature returns the feature. dial is nil in a daemon without tasks.
func Feature(dial Dialer) feature.Feature {
	f := feature.Feature{Routes: routes}
	if dial != nil {
		f.Calls = func(calls *http.ServeMux) { Register(calls, dial) }
	}
	return f
}
