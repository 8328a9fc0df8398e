// Package alerts notifies users of problems and deploys. It sends messages to channels, such as a chat, a mailbox or a webhook, and it
// sends heartbeats to uptime monitors. See docs/alerts.md for the manual.
//
// This package decides when each channel gets a message, and handles the requests that manage channels (handlers.go). Package send delivers
// the messages, and package alertsapi declares the endpoints. The commands ("meshctl notify") are in cmd/meshctl/alerts. The core keeps the
// stored types (orchestrator/store/problem.go), the list of problems (meshd/problems), the requests that silence them
// (meshd/api/doctor) and the results of deploys (orchestrator/deploy/result).
//
// A [Notifier] takes these steps on the leader:
//
//	store.Problem, store.Deploy ► store.Notice (outbox.go, deploys.go) ► message (compose.go) ► send (loop.go)
//
// All state is in store.Channel. The leader stores each attempt before it sends the message, and stores the result afterwards. So a leader
// that cannot write sends nothing, and the next leader repeats only the message that was in flight. A manager without a leader reports that
// outage by running the same loop on a local store (outage.go).
//
// No API response contains the URL of a channel, because URLs contain credentials.
package alerts

import (
	"path/filepath"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/feature"
)

// Machine replaces what leaves the machine, in simulations.
type Machine struct {
	// Open is Config.Open.
	Open func(url string) (Target, error)
}

// Feature returns the feature.
func Feature(m Machine) feature.Feature {
	return feature.Feature{
		Routes:  routes,
		Checks:  func() []check.Check { return []check.Check{channelCheck()} },
		Manager: m.extendManager,
	}
}

func (machine Machine) extendManager(m *feature.Manager) {
	n := New(Config{
		NodeID: m.NodeID, Store: m.Store, Raft: m.Raft, Caller: m.Client, Nodes: m.Nodes, Open: machine.Open,
		File: filepath.Join(m.Dir, "outage.json"), Log: m.Log,
	})
	n.Register(m.Server)
	m.Loops = append(m.Loops, n.Run)
	m.Lead("messages", n.Lead)
}
