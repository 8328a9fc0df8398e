package rpc

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
)

var (
	// ErrTryAnother means that this manager did nothing, and that another one, such as the
	// leader, may be able to handle the request.
	ErrTryAnother = errors.New("try another manager")
	// ErrNotSent means that the connection failed, so the manager has not received the request.
	ErrNotSent = errors.New("not sent")
	// ErrClone means that another machine is the node that the caller's certificate names.
	ErrClone = errors.New("another machine is this node")
)

// errRemoved is certs.ErrBlocked with an error class.
var errRemoved = errors.Join(errdefs.ErrPermissionDenied, certs.ErrBlocked)

// Removed returns the error for a node that was removed from the swarm. It is certs.ErrBlocked on
// both sides.
func Removed(nodeID string) error {
	return Errorf(errRemoved, "node %s was removed from the swarm", nodeID)
}

// class maps an error class to its name in messages and its HTTP status. The names must not
// change, because nodes may have different versions.
type class struct {
	name   string
	status int
	is     func(error) bool
	make   func(msg string) error
}

func classes() []class {
	return []class{
		{"not-found", http.StatusNotFound, errdefs.IsNotFound, errdefs.ErrNotFound.WithMessage},
		{"invalid-argument", http.StatusBadRequest, errdefs.IsInvalidArgument, errdefs.ErrInvalidArgument.WithMessage},
		{"already-exists", http.StatusConflict, errdefs.IsAlreadyExists, errdefs.ErrAlreadyExists.WithMessage},
		{"conflict", http.StatusConflict, errdefs.IsConflict, errdefs.ErrConflict.WithMessage},
		{"removed", http.StatusForbidden, func(err error) bool { return errors.Is(err, certs.ErrBlocked) }, wrapper(errRemoved)},
		{"clone", http.StatusConflict, func(err error) bool { return errors.Is(err, ErrClone) }, wrapper(ErrClone)},
		{"permission-denied", http.StatusForbidden, errdefs.IsPermissionDenied, errdefs.ErrPermissionDenied.WithMessage},
		{"unauthenticated", http.StatusUnauthorized, errdefs.IsUnauthorized, errdefs.ErrUnauthenticated.WithMessage},
		{"failed-precondition", http.StatusPreconditionFailed, errdefs.IsFailedPrecondition, errdefs.ErrFailedPrecondition.WithMessage},
		{"resource-exhausted", http.StatusTooManyRequests, errdefs.IsResourceExhausted, errdefs.ErrResourceExhausted.WithMessage},
		{"not-implemented", http.StatusNotImplemented, errdefs.IsNotImplemented, errdefs.ErrNotImplemented.WithMessage},
		{"elsewhere", http.StatusMisdirectedRequest, func(err error) bool { return errors.Is(err, ErrTryAnother) }, wrapper(ErrTryAnother)},
		{"unavailable", http.StatusServiceUnavailable, errdefs.IsUnavailable, errdefs.ErrUnavailable.WithMessage},
		{"aborted", http.StatusConflict, errdefs.IsAborted, errdefs.ErrAborted.WithMessage},
		{"deadline", http.StatusGatewayTimeout, errdefs.IsDeadlineExceeded, wrapper(context.DeadlineExceeded)},
		{"canceled", http.StatusRequestTimeout, errdefs.IsCanceled, wrapper(context.Canceled)},
		{"unknown", http.StatusInternalServerError, func(error) bool { return true }, errors.New},
	}
}

// Error is an error with a class for errors.Is. The class is not part of the text.
type Error struct {
	Text  string
	Class error
}

func (e *Error) Error() string { return e.Text }

// Unwrap returns the class.
func (e *Error) Unwrap() error { return e.Class }

// Errorf returns an error with a class, such as errdefs.ErrNotFound, and the formatted text.
func Errorf(class error, format string, args ...any) error {
	return &Error{Text: fmt.Sprintf(format, args...), Class: class}
}

func wrapper(class error) func(string) error {
	return func(msg string) error { return &Error{Text: msg, Class: class} }
}

// errorReply is the JSON form of an error.
type errorReply struct {
	Class   string
	Message string
}

func classOf(err error) class {
	all := classes()
	for _, c := range all {
		if c.is(err) {
			return c
		}
	}
	return all[len(all)-1]
}

// toError returns the error with its original class.
func (f errorReply) toError() error {
	for _, c := range classes() {
		if c.name == f.Class {
			return c.make(f.Message)
		}
	}
	return errors.New(f.Message)
}

// UnknownNode returns the error for a node that is not in the store. It has a certificate, so this manager may lag, or
// the node left before its first session.
func UnknownNode(node string) error {
	return Errorf(errdefs.ErrUnavailable, "node %s is not known to this manager", node)
}
