// Package grpcstatus gives gRPC calls that fail in the proxy the status that their clients would derive from a direct connection.
package grpcstatus

import (
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"

	"golang.org/x/net/http2"
)

// The codes, as they are written in the field Grpc-Status.
const (
	cancelled, unknown, deadlineExceeded, permissionDenied, resourceExhausted = "1", "2", "4", "7", "8"
	unimplemented, internal, unavailable, dataLoss                            = "12", "13", "14", "15"
)

// Status is the result of a call.
type Status struct{ code, message string }

// Unanswered returns the status of a call that no task has answered.
func Unanswered(message string, expired bool) Status {
	if expired {
		return Status{deadlineExceeded, message}
	}
	return Status{unavailable, message}
}

// OfBreak returns the status of a stream that has broken. A reset must not become UNAVAILABLE, since clients repeat such calls, and this
// one may have run. The codes are those of gRPC's PROTOCOL-HTTP2.md.
func OfBreak(err error, expired bool) Status {
	var reset http2.StreamError
	if !errors.As(err, &reset) || expired {
		return Unanswered("The connection to the task broke.", expired)
	}
	s := Status{message: "The task reset the stream with " + reset.Code.String() + "."}
	switch reset.Code {
	case http2.ErrCodeRefusedStream:
		s.code = unavailable
	case http2.ErrCodeCancel:
		s.code = cancelled
	case http2.ErrCodeEnhanceYourCalm:
		s.code = resourceExhausted
	case http2.ErrCodeInadequateSecurity:
		s.code = permissionDenied
	default:
		s.code = internal
	}
	return s
}

// Set writes the status into a response's header. prefix is empty, or http.TrailerPrefix.
func (s Status) Set(h http.Header, prefix string) {
	h[prefix+"Grpc-Status"], h[prefix+"Grpc-Message"] = []string{s.code}, []string{url.PathEscape(s.message)}
}

// BlamesServer reports whether a finished response has a status that corresponds to a 5xx of HTTP.
func BlamesServer(h http.Header) bool {
	for _, name := range [...]string{http.TrailerPrefix + "Grpc-Status", "Grpc-Status"} {
		if values := h[name]; len(values) > 0 {
			switch values[0] {
			case unknown, deadlineExceeded, unimplemented, internal, unavailable, dataLoss:
				return true
			}
			return false
		}
	}
	return false
}

var units = strings.NewReplacer("H", "h", "M", "m", "S", "s", "m", "ms", "u", "us", "n", "ns")

// Timeout returns the time limit of a call, and whether it has one.
func Timeout(request http.Header) (time.Duration, bool) {
	limit, err := time.ParseDuration(units.Replace(request.Get("Grpc-Timeout")))
	return limit, err == nil
}
