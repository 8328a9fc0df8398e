package engine

import (
	"net/http"
	"net/url"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/label"
)

// containerPrune spares the containers of services that sleep, and so their images and volumes.
func (e *Engine) containerPrune(w http.ResponseWriter, r *http.Request) error {
	f, err := pruneFilters(w, r)
	if err != nil {
		return err
	}
	if len(f["label!"]) == 0 { // the engine spares only what has all of these labels
		f["label!"] = []string{label.Idle}
	}
	return e.forwardPrune(w, r, f)
}

// pruneFilters returns the filters of a request. As in the engine, those of a form in the body take precedence over those in the query.
func pruneFilters(w http.ResponseWriter, r *http.Request) (wire.Filters, error) {
	r.Body = http.MaxBytesReader(w, r.Body, wire.MaxBody)
	if err := r.ParseForm(); err != nil {
		return nil, fault.Invalid("invalid form: %v", err)
	}
	return wire.PruneFilters(r.Form.Get("filters"))
}

func (e *Engine) forwardPrune(w http.ResponseWriter, r *http.Request, f wire.Filters) error {
	return e.Forward(w, wire.WithVersion(wire.WithQuery(wire.WithBody(r, nil), url.Values{"filters": {f.Encode()}})))
}
