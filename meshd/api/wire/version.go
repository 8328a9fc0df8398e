package wire

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"

	"github.com/meshd/meshd/meshd/api/fault"
)

// Version is a version of the Engine API, such as 1.41.
type Version struct{ major, minor int }

var (
	// Translated is the version that meshd offers at least. For older engines, package engine translates requests and responses. The types
	// for the swarm's objects are those of version 1.56.
	Translated = V(1, 52)
	// Oldest is the oldest version that meshd offers. Earlier ones could change a container's networks when it starts, past all guards.
	Oldest = V(1, 24)
)

// V returns the version major.minor.
func V(major, minor int) Version { return Version{major, minor} }

// String returns the version in the form used in paths, such as 1.41.
func (v Version) String() string { return fmt.Sprintf("%d.%d", v.major, v.minor) }

// Less reports whether v is older than o.
func (v Version) Less(o Version) bool {
	return v.major < o.major || v.major == o.major && v.minor < o.minor
}

// ParseVersion parses a version such as 1.41.
func ParseVersion(s string) (Version, bool) {
	major, minor, ok := strings.Cut(s, ".")
	if !ok {
		return Version{}, false
	}
	a, errA := strconv.ParseUint(major, 10, 16)
	b, errB := strconv.ParseUint(minor, 10, 16)
	if errA != nil || errB != nil {
		return Version{}, false
	}
	return Version{int(a), int(b)}, true
}

// paddedVersion matches a path that begins with a version, also if that has further zeros, as in v1.41.0 and v01.41.
var paddedVersion = regexp.MustCompile(`^/v0*(\d+)\.0*(\d+)(?:\.0*)*(/|$)`)

// PlainVersion returns a path whose version is spelled as SplitVersion expects it. The engine takes both for the same.
func PlainVersion(path string) string { return paddedVersion.ReplaceAllString(path, "/v$1.$2$3") }

// SplitVersion splits a clean path such as "/v1.41/info" into the version and the rest. It does not
// accept other spellings of a version, such as v1 or v1.41.2. RejectVersion returns an error for them.
func SplitVersion(path string) (v Version, rest string, ok bool) {
	after, found := strings.CutPrefix(path, "/v")
	if !found {
		return v, path, false
	}
	prefix, tail, _ := strings.Cut(after, "/")
	if v, ok = ParseVersion(prefix); !ok || v.String() != prefix {
		return Version{}, path, false
	}
	return v, "/" + tail, true
}

// versionLike matches a path that begins with a "v" without a letter behind it. The Docker Engine accepts
// any digits and dots there as a version.
var versionLike = regexp.MustCompile(`^/[vV]([^a-zA-Z]|$)`)

// RejectVersion returns an error if rest, a path without its version, still begins with something like a version.
func RejectVersion(rest string) error {
	if !versionLike.MatchString(rest) {
		return nil
	}
	first, _, _ := strings.Cut(rest[1:], "/")
	return fault.Invalid("%q is not a version of the API; write it as in /v%s/info", first, Translated)
}

type versionKey struct{}

// RequestVersion returns the version in the request's path, or false if the path has none.
func RequestVersion(ctx context.Context) (Version, bool) {
	v, ok := ctx.Value(versionKey{}).(Version)
	return v, ok
}

// AtVersion returns a copy of r for version v of the API.
func AtVersion(r *http.Request, v Version) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), versionKey{}, v))
}

// WithVersion returns r, or a copy for version Translated if r has none. If the engine has been replaced by
// an older one, it then rejects the request instead of interpreting it as an older version does.
func WithVersion(r *http.Request) *http.Request {
	if _, versioned := RequestVersion(r.Context()); versioned {
		return r
	}
	return AtVersion(r, Translated)
}
