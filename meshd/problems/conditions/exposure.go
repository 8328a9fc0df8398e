package conditions

import (
	"github.com/meshd/meshd/orchestrator/store"
)

// lookAtOldPorts finds the ports that pass the firewall only because an earlier release has published them.
func (m *monitor) lookAtOldPorts() {
	if m.UnconfirmedPorts == nil {
		return
	}
	switch ports, err := m.UnconfirmedPorts(); {
	case err != nil:
		m.add(m.had(store.OldPortsOpen)...)
	case ports != "":
		m.add(store.Condition{Type: store.OldPortsOpen, Name: ports})
	}
}

// lookAtSockets finds the services that try to write through a read-only mount of the API's socket.
func (m *monitor) lookAtSockets() {
	if m.RefusedWrites == nil {
		return
	}
	for name, request := range m.RefusedWrites() {
		for _, t := range m.View().Tasks {
			if t.ServiceName == name && t.LimitsSocket {
				m.add(store.Condition{Type: store.WriteRefused, Service: t.Task.ServiceID, Error: request})
			}
		}
	}
}
