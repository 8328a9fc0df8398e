package enginetest

import (
	"maps"
	"net/http"
	"strings"

	"github.com/moby/moby/api/types/volume"

	"github.com/meshd/meshd/meshd/api/wire"
)

// volume handles requests for volumes. A prune removes the same volumes as an engine with the same version.
func (e *Engine) volume(w http.ResponseWriter, r *http.Request, path string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch r.Method + " " + path {
	case "GET ":
		var all []volume.Volume
		for name, labels := range e.Volumes {
			driver := "local"
			if labels["driver"] != "" {
				driver = labels["driver"]
			}
			all = append(all, volume.Volume{Name: name, Driver: driver, Labels: labels})
		}
		wire.Reply(w, http.StatusOK, map[string]any{"Volumes": all})
	case "POST /prune":
		v, _, versioned := wire.SplitVersion(r.URL.Path)
		f, err := wire.PruneFilters(r.FormValue("filters"))
		if err != nil || e.Version == (wire.Version{}) && f["all"] != nil {
			wire.Reply(w, http.StatusBadRequest, map[string]string{"message": "Invalid filter 'all'"})
			return
		}
		all := versioned && v.Less(wire.V(1, 42)) || e.Version == (wire.Version{}) || len(f["all"]) > 0
		maps.DeleteFunc(e.Volumes, func(_ string, labels map[string]string) bool {
			_, anonymous := labels["com.docker.volume.anonymous"]
			return (all || anonymous) && f.MatchLabels("label", labels)
		})
		wire.Reply(w, http.StatusOK, volume.PruneReport{})
	default:
		name := strings.TrimPrefix(path, "/")
		if e.Volumes[name]["busy"] != "" {
			wire.Reply(w, http.StatusConflict, map[string]string{"message": "volume is in use"})
			return
		}
		delete(e.Volumes, name)
		w.WriteHeader(http.StatusNoContent)
	}
}
