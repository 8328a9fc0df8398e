// Package fault defines the API's errors, each with an HTTP status and a text for the client.
package fault

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/store"
)

// Error texts of Docker.
const (
	textNoLeader = `The swarm does not have a leader. It's possible that too few managers are online. Make sure more than half of the managers are online.`
	// docker-py and the Terraform provider match this text and its status 500.
	textSequence = `rpc error: code = Unknown desc = update out of sequence`
)

// Error is an error with the status and text that the client gets.
type Error struct {
	Status int
	Text   string
}

// Error implements error.
func (f *Error) Error() string { return f.Text }

// New returns an error with an HTTP status. Without args, format is the text itself and may contain "%".
func New(status int, format string, args ...any) error {
	if len(args) == 0 {
		return &Error{Status: status, Text: format}
	}
	return &Error{Status: status, Text: fmt.Sprintf(format, args...)}
}

// Invalid returns an error with status 400.
func Invalid(format string, args ...any) error {
	return New(http.StatusBadRequest, format, args...)
}

// NotFound returns an error with status 404. ref is the name or ID that the user entered.
func NotFound(kind, ref string) error {
	return New(http.StatusNotFound, "%s %s not found", kind, ref)
}

// NoLeader returns the error for a request that needs a leader while there is none. err is the cause.
func NoLeader(err error) error {
	return New(http.StatusServiceUnavailable, "%s (%v)", textNoLeader, err)
}

// classes maps error classes to statuses as Docker does.
var classes = []struct {
	is     func(error) bool
	status int
}{
	{errdefs.IsNotFound, http.StatusNotFound},
	{errdefs.IsInvalidArgument, http.StatusBadRequest},
	{errdefs.IsFailedPrecondition, http.StatusBadRequest},
	{errdefs.IsOutOfRange, http.StatusBadRequest},
	{errdefs.IsAlreadyExists, http.StatusConflict},
	{errdefs.IsConflict, http.StatusConflict},
	{errdefs.IsPermissionDenied, http.StatusForbidden},
	{errdefs.IsUnauthorized, http.StatusUnauthorized},
	{errdefs.IsNotImplemented, http.StatusNotImplemented},
	{errdefs.IsUnavailable, http.StatusServiceUnavailable},
}

// Of returns the status and the text for any error.
func Of(err error) *Error {
	var f *Error
	var tooLarge *http.MaxBytesError
	switch {
	case errors.As(err, &f):
		return f
	case errors.Is(err, store.ErrSequence):
		return &Error{http.StatusInternalServerError, textSequence}
	case errors.Is(err, store.ErrNameConflict), errors.Is(err, store.ErrExists):
		return &Error{http.StatusConflict, err.Error()}
	case errors.As(err, &tooLarge):
		return &Error{http.StatusRequestEntityTooLarge, fmt.Sprintf("request body is larger than %d bytes", tooLarge.Limit)}
	}
	for _, c := range classes {
		if c.is(err) {
			return &Error{c.status, err.Error()}
		}
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return &Error{http.StatusServiceUnavailable, textNoLeader}
	}
	return &Error{http.StatusInternalServerError, err.Error()}
}
