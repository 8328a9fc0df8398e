package wire

import (
	"encoding/json"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/meshd/meshd/meshd/api/fault"
)

// Filters holds the requested values of each key. They are sorted, so that a search stays fast with
// many objects and many values. An object matches a key if it has one of its values; of labels, it
// must have all.
type Filters map[string][]string

// ParseFilters reads the query parameter "filters" in either of the formats that clients
// send: {"k":{"v":true}} (Go) or {"k":["v"]} (docker-py). It returns an error if a key is not
// in allowed.
func ParseFilters(r *http.Request, allowed ...string) (Filters, error) {
	f, err := DecodeFilters(r.URL.Query().Get("filters"))
	if err != nil {
		return nil, err
	}
	return f, f.CheckKeys(allowed...)
}

// CheckKeys returns an error if f has a key that is not in allowed.
func (f Filters) CheckKeys(allowed ...string) error {
	for k := range f {
		if !slices.Contains(allowed, k) {
			return fault.Invalid("Invalid filter '%s'", k)
		}
	}
	return nil
}

// DecodeFilters decodes the value of the query parameter "filters". It accepts any keys.
func DecodeFilters(raw string) (Filters, error) { return readFilters(raw, false) }

// PruneFilters decodes the filters of a prune request. It keeps values that are set to false, as in
// {"k":{"v":false}}, because the engine applies them, too. Without them, a prune would remove more.
func PruneFilters(raw string) (Filters, error) { return readFilters(raw, true) }

// EngineReadsFilters reports whether the engine can decode a value of the query parameter "filters". All keys must have the same format.
func EngineReadsFilters(raw string) bool {
	var sets map[string]map[string]bool
	var lists map[string][]string
	return raw == "" || json.Unmarshal([]byte(raw), &sets) == nil || json.Unmarshal([]byte(raw), &lists) == nil
}

func readFilters(raw string, keepFalse bool) (Filters, error) {
	f := Filters{}
	if raw == "" {
		return f, nil
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal([]byte(raw), &fields); err != nil {
		return nil, fault.Invalid("invalid filters: %v", err)
	}
	for k, body := range fields {
		var list []string
		if json.Unmarshal(body, &list) == nil {
			slices.Sort(list)
			f[k] = slices.Compact(list)
			continue
		}
		var set map[string]bool
		if err := json.Unmarshal(body, &set); err != nil {
			return nil, fault.Invalid("invalid filter '%s': %v", k, err)
		}
		for v, on := range set {
			if on || keepFalse {
				f[k] = append(f[k], v)
			}
		}
		slices.Sort(f[k])
	}
	return f, nil
}

// MatchPrefix reports whether one of values starts with one of the values of key, or f has no
// values for key.
func (f Filters) MatchPrefix(key string, values ...string) bool {
	wanted := f[key]
	for _, v := range values {
		for n := range len(v) + 1 {
			if _, found := slices.BinarySearch(wanted, v[:n]); found {
				return true
			}
		}
	}
	return len(wanted) == 0
}

// Match reports whether value is one of the values of key, or f has no values for key.
func (f Filters) Match(key, value string) bool {
	_, found := slices.BinarySearch(f[key], value)
	return found || len(f[key]) == 0
}

// MatchLabels reports whether labels has all values of key, which are in the form "k" or "k=v".
func (f Filters) MatchLabels(key string, labels map[string]string) bool {
	for _, want := range f[key] {
		k, v, valued := strings.Cut(want, "=")
		have, ok := labels[k]
		if !ok || valued && have != v {
			return false
		}
	}
	return true
}

// CheckValues returns an error if key has a value that is not in allowed.
func (f Filters) CheckValues(key string, allowed ...string) error {
	for _, v := range f[key] {
		if !slices.Contains(allowed, v) {
			return fault.Invalid("Invalid %s filter: '%s'", key, v)
		}
	}
	return nil
}

// Encode returns the filters in the format that engines of all versions read.
func (f Filters) Encode() string {
	out := map[string]map[string]bool{}
	for k, values := range f {
		out[k] = map[string]bool{}
		for _, v := range values {
			out[k][v] = true
		}
	}
	body, _ := json.Marshal(out) // maps of strings always encode
	return string(body)
}

// maxPatterns is the maximum size of the regular expressions of a filter together, in bytes. A few
// bytes, such as x{1000}, can need thousands of times as much memory.
const maxPatterns = 2 << 10

// Patterns returns the values of key that are regular expressions. It leaves out plain text and
// invalid expressions.
func (f Filters) Patterns(key string) (out []*regexp.Regexp, err error) {
	size := 0
	for _, want := range f[key] {
		if regexp.QuoteMeta(want) == want {
			continue
		}
		if size += len(want); size > maxPatterns {
			return nil, fault.Invalid("the regular expressions in filter '%s' have more than %d bytes", key, maxPatterns)
		}
		if p, err := regexp.Compile(want); err == nil {
			out = append(out, p)
		}
	}
	return out, nil
}
