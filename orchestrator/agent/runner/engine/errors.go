package engine

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"syscall"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/protocol"
)

// engineError is an error of the engine with its class and the text that users know from Swarm.
type engineError struct {
	text  string
	class error
}

func (e *engineError) Error() string        { return e.text }
func (e *engineError) Is(target error) bool { return errors.Is(e.class, target) }

// NewError returns an error with a text, for which errors.Is finds class.
func NewError(text string, class error) error { return &engineError{text, class} }

// Classify removes the prefix that the client adds to errors of the engine. If the error
// means that the engine is unavailable, it gets the class ErrUnavailable.
func Classify(err error) error {
	if err == nil || errors.Is(err, context.Canceled) {
		return err
	}
	text := ErrorText(err)
	if Unreachable(err) || errdefs.IsUnavailable(err) {
		return NewError(text, errdefs.ErrUnavailable)
	}
	return NewError(text, err)
}

// ErrorText returns the text of an engine's error without the client's prefix. It truncates long
// texts, because the engine quotes registries.
func ErrorText(err error) string {
	return protocol.Truncate(strings.TrimPrefix(err.Error(), "Error response from daemon: "), protocol.MaxStatusText)
}

// versionRejected reports whether the engine rejected the API version of the client. The engine
// was upgraded or downgraded, and the version will be negotiated again soon.
func versionRejected(err error, text string) bool {
	return errdefs.IsInvalidArgument(err) && strings.HasPrefix(text, "client version ") && strings.Contains(text, " API version is ")
}

// Unreachable reports whether a request or its response did not arrive, or the engine rejected its API version.
func Unreachable(err error) bool {
	var op *net.OpError
	return client.IsErrConnectionFailed(err) || versionRejected(err, ErrorText(err)) ||
		errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, context.DeadlineExceeded) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) || errors.As(err, &op)
}
