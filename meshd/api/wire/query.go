package wire

import (
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/meshd/meshd/internal/timestamp"
	"github.com/meshd/meshd/meshd/api/fault"
)

// BaseVersion returns the query parameter "version", the version of the object that an update is based on.
func BaseVersion(r *http.Request) (uint64, error) {
	raw := r.URL.Query().Get("version")
	n, err := strconv.ParseUint(raw, 10, 64)
	if err != nil {
		return 0, fault.Invalid("invalid object version '%s': must be a number", raw)
	}
	return n, nil
}

// IsSet returns a boolean query parameter. As in Docker, any value other than "", "0", "no", "false"
// and "none" counts as true.
func IsSet(r *http.Request, key string) bool {
	switch strings.ToLower(strings.TrimSpace(r.URL.Query().Get(key))) {
	case "", "0", "no", "false", "none":
		return false
	}
	return true
}

// ParseBool returns a boolean query parameter for which Docker accepts only valid booleans.
func ParseBool(r *http.Request, key string) (bool, error) {
	raw := r.URL.Query().Get(key)
	if raw == "" {
		return false, nil
	}
	on, err := strconv.ParseBool(raw)
	if err != nil {
		return false, fault.Invalid("invalid value for %s: %s: %v", key, raw, err)
	}
	return on, nil
}

// CheckQuery returns the engine's error for a query that it cannot decode.
func CheckQuery(r *http.Request) error {
	if _, err := url.ParseQuery(r.URL.RawQuery); err != nil {
		return fault.Invalid("%v", err)
	}
	return nil
}

// WithQuery replaces the query of r and returns r.
func WithQuery(r *http.Request, q url.Values) *http.Request {
	u := *r.URL
	u.RawQuery = q.Encode()
	r.URL = &u
	return r
}

// ParseEventTime parses "since" or "until" of events, which are seconds since 1970. It returns the zero time for "".
func ParseEventTime(s string) (time.Time, error) {
	if s == "" {
		return time.Time{}, nil
	}
	return timestamp.ParseUnix(s)
}

// ParseTimestamp is like ParseEventTime for logs, where the engine also takes "0" for no limit.
func ParseTimestamp(s string) (time.Time, error) {
	if s == "0" {
		return time.Time{}, nil
	}
	return ParseEventTime(s)
}
