package dataplane

import (
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/overlay"
)

// explainPorts returns an error of the overlay with the text of its cause, if that is another program or device on a port that s needs.
func explainPorts(s overlay.State, err error) error {
	cause := machine.DataPathInUse(s.VXLANPort)
	if cause == nil && len(s.Peers) > 0 {
		cause = machine.WireGuardInUse(s.WireGuardPort)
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
