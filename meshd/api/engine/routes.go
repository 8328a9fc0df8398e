package engine

import (
	"net/http"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/wire"
)

// Routes returns the routes of requests to the engine that need translation.
func (e *Engine) Routes() []wire.Route {
	get, post := http.MethodGet, http.MethodPost
	return []wire.Route{
		wire.NewRoute(get, "/system/df", e.systemDF, access.Administer),
		wire.NewRoute(post, "/containers/prune", e.Prune(e.containerPrune), access.Administer),
		wire.NewRoute(post, "/volumes/create", e.volumeCreate, access.Administer),
		wire.NewRoute(post, "/volumes/prune", e.Prune(e.volumePrune), access.Administer),
		wire.NewRoute(http.MethodPut, "/volumes/**", clusterVolume, access.Administer),
	}
}
