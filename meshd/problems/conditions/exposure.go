package conditions

import (
	"github.com/meshd/meshd/orchestrator/store"
)

// sampleOldPorts finds the ports that pass the firewall only because an earlier release has published them.
func (m *monitor) sampleOldPorts() {
	switch ports, err := m.Dataplane.UnconfirmedPorts(); {
	case err != nil:
		m.add(m.had(store.OldPortsOpen)...)
	case ports != "":
		m.add(store.Condition{Type: store.OldPortsOpen, Name: ports})
	}
}

// sampleSockets finds the services that try to write through a read-only mount of the API's socket.
func (m *monitor) sampleSockets() {
	for name, request := range m.Tasks.RefusedWrites() {
		for _, t := range m.Dataplane.View().Tasks {
			if t.ServiceName == name && t.LimitsSocket {
				m.add(store.Condition{Type: store.WriteRefused, Service: t.Task.ServiceID, Error: request})
			}
		}
	}
}
