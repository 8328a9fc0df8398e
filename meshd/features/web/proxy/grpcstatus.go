package proxy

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

// grpcStatus is the result of a call. A call that fails in the proxy gets the status that its client would derive from a direct connection.
type grpcStatus struct{ code, message string }

// grpcUnanswered returns the status of a call that no task has answered.
func grpcUnanswered(message string, expired bool) grpcStatus {
	if expired {
		return grpcStatus{deadlineExceeded, message}
	}
	return grpcStatus{unavailable, message}
}

// grpcStatusOfBreak returns the status of a stream that has broken. A reset must not become UNAVAILABLE, since clients repeat such calls,
// and this one may have run. The codes are those of gRPC's PROTOCOL-HTTP2.md.
func grpcStatusOfBreak(err error, expired bool) grpcStatus {
	var reset http2.StreamError // net/http exports no such type, but its resets convert to this one
	if !errors.As(err, &reset) || expired {
		return grpcUnanswered("The connection to the task broke.", expired)
	}
	s := grpcStatus{message: "The task reset the stream with " + reset.Code.String() + "."}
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
func (s grpcStatus) Set(h http.Header, prefix string) {
	h[prefix+"Grpc-Status"], h[prefix+"Grpc-Message"] = []string{s.code}, []string{url.PathEscape(s.message)}
}

// grpcBlamesServer reports whether a finished response has a status that corresponds to a 5xx of HTTP.
func grpcBlamesServer(h http.Header) bool {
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

// grpcTimeout returns the time limit of a call, and whether it has one.
func grpcTimeout(request http.Header) (time.Duration, bool) {
	limit, err := time.ParseDuration(units.Replace(request.Get("Grpc-Timeout")))
	return limit, err == nil
}
