package engine

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/wire"
)

// Prune returns a handler that calls next with the filters of a prune. As in the engine, those of a form in the body take precedence over
// those in the query. If the engine could not read them, the client gets its error.
func (e *Engine) Prune(next func(http.ResponseWriter, *http.Request, wire.Filters) error) wire.Handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		r.Body = http.MaxBytesReader(w, r.Body, wire.MaxBody)
		err := r.ParseForm()
		if err != nil && !strings.HasPrefix(err.Error(), "mime:") { // the engine ignores an invalid Content-Type
			return fault.Invalid("%v", err)
		}
		raw := r.Form.Get("filters")
		if !wire.EngineReadsFilters(raw) {
			return e.Forward(w, wire.WithQuery(wire.WithBody(r, nil), url.Values{"filters": {raw}}))
		}
		f, err := wire.PruneFilters(raw)
		if err != nil {
			return err
		}
		return next(w, r, f)
	}
}

// WithFilters returns the request for a prune with other filters.
func WithFilters(r *http.Request, f wire.Filters) *http.Request {
	return wire.WithVersion(wire.WithQuery(wire.WithBody(r, nil), url.Values{"filters": {f.Encode()}}))
}
