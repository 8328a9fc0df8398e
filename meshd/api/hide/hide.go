// Package hide redacts the API responses for users with the role viewer. It removes the values of environment variables, and the passwords
// in labels, options and error messages.
//
// Operators get these values, because Docker's clients scale and restart a service by sending its whole spec back.
package hide

import (
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/label/redact"
)

// Passwords returns the writer for the response to a request. It refuses filters whose match would confirm a guessed password.
func Passwords(w http.ResponseWriter, r *http.Request) (http.ResponseWriter, error) {
	u := access.UserOf(r.Context())
	if u.Role != access.Viewer || r.Method != http.MethodGet {
		return w, nil
	}
	filters, err := wire.DecodeFilters(r.URL.Query().Get("filters"))
	for _, filter := range slices.Concat(filters["label"], filters["node.label"]) {
		if key, value, _ := strings.Cut(filter, "="); label(u, key, value) != value {
			return nil, u.Require(access.Operate, "a filter by the value of label "+key)
		}
	}
	return &response{w, JSON(w, u)}, err
}

// label returns what a viewer sees of a label. Tasks get those of other programs whole: a proxy would take redact.Hidden for a key.
func label(u access.User, key, value string) string {
	if u.Task && !strings.HasPrefix(key, "mesh.") || value == nobody {
		return value
	}
	return redact.Label(key, value)
}

// response filters a body if it is JSON.
type response struct {
	http.ResponseWriter
	filtered io.Writer
}

func (r *response) isJSON() bool {
	return strings.HasPrefix(r.Header().Get("Content-Type"), "application/json")
}

// WriteHeader implements http.ResponseWriter.
func (r *response) WriteHeader(status int) {
	if r.isJSON() {
		r.Header().Del("Content-Length")
	}
	r.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (r *response) Write(p []byte) (int, error) {
	if r.isJSON() {
		return r.filtered.Write(p)
	}
	return r.ResponseWriter.Write(p)
}

// Unwrap is for http.ResponseController.
func (r *response) Unwrap() http.ResponseWriter { return r.ResponseWriter }
