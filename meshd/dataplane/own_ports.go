package dataplane

import (
	"slices"

	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/overlay"
)

// explainPorts returns an error of the overlay with the text of its cause, if that is another program or device on a port that s needs.
func explainPorts(self Identity, s overlay.State, err error) error {
	cause := machine.DataPathInUse(self.Port)
	if cause == nil && slices.ContainsFunc(s.Networks, func(n overlay.Network) bool { return n.Transport == overlay.TransportWireGuard }) {
		cause = machine.WireGuardInUse(self.WireGuardPort)
	}
	if cause == nil {
		return err
	}
	return explainedError{cause.Error(), err}
}

// explainedError gives an error another text. It still tells which networks have failed.
type explainedError struct {
	text string
	err  error
}

func (e explainedError) Error() string { return e.text }

// Unwrap returns the original error.
func (e explainedError) Unwrap() error { return e.err }
