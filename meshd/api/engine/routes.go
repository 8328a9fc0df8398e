package engine

import (
	"net/http"

	"github.com/meshd/meshd/meshd/api/wire"
)

// Routes returns the routes of requests to the engine that need translation.
func (e *Engine) Routes() []wire.Route {
	get, post := http.MethodGet, http.MethodPost
	return []wire.Route{
		wire.NewRoute(get, "/system/df", e.systemDF),
		wire.NewRoute(post, "/volumes/create", e.volumeCreate), wire.NewRoute(post, "/volumes/prune", e.volumePrune), wire.NewRoute(http.MethodPut, "/volumes/**", clusterVolume),
		wire.NewRoute(http.MethodDelete, "/volumes/*", e.volumeRemove),
	}
}
