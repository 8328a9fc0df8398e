package engine

import (
	"net/http"

	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/label"
)

// containerPrune spares the containers of services that sleep, and so their images and volumes.
func (e *Engine) containerPrune(w http.ResponseWriter, r *http.Request, f wire.Filters) error {
	if len(f["label!"]) == 0 { // the engine spares only what has all of these labels
		f["label!"] = []string{label.Idle}
	}
	return e.Forward(w, WithFilters(r, f))
}
