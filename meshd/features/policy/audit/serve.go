package audit

import (
	"encoding/json"
	"net/http"
	"time"

	"github.com/meshd/meshd/meshd/observe/connections"
)

// The paths at which a node serves a connections.Report to managers.
const learnedPath, deniedPath = "/record/learned", "/record/denied"

// Register lets managers read a node's record. flush adds the events that are still in the kernel.
func Register(mux *http.ServeMux, own *connections.Recorder, flush func()) {
	serve := func(path string, read func(*http.Request) connections.Report) {
		mux.HandleFunc("GET "+path, func(w http.ResponseWriter, r *http.Request) {
			flush()
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(read(r)) // fails if the manager has disconnected
		})
	}
	serve(deniedPath, func(r *http.Request) connections.Report { return own.Denied(r.FormValue("service")) })
	serve(learnedPath, func(r *http.Request) connections.Report {
		since, _ := time.Parse(time.RFC3339Nano, r.FormValue("since")) // the zero time selects all
		return own.Learned(since)
	})
}
