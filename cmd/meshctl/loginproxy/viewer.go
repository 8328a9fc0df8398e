package loginproxy

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/label/redact"
)

// viewerPaths are the API paths that viewers may read. They change nothing, start nothing on a node, and expose no join tokens,
// keys, secret or config data, or container files and streams. Environment variables are visible, as part of services and tasks.
var viewerPaths = []string{
	"/_ping", "/version", "/info",
	"/services", "/services/*", "/tasks", "/tasks/*", "/nodes", "/nodes/*", "/networks", "/networks/*", "/secrets", "/secrets/*",
	"/mesh/tasks/*/explain", "/mesh/http", "/mesh/usage", "/mesh/volumes",
	"/mesh/net/check", "/mesh/net/checks", "/mesh/net/denials", "/mesh/net/flows", "/mesh/net/lags", "/mesh/net/trace",
	"/mesh/policy", "/mesh/stacks/*/history", "/mesh/volume-operations",
	"/mesh/nodes/*/net/check", "/mesh/nodes/*/net/flows", "/mesh/nodes/*/net/trace",
}

// viewerStreams are the streaming API paths that viewers may read.
var viewerStreams = []string{"/events", "/services/*/logs", "/tasks/*/logs", "/mesh/logs", "/mesh/dashboard/live", "/mesh/dashboard/activity"}

// limitViewer returns an error unless viewers may send the request. It restricts /events to swarm scope, because the events of a
// manager's engine contain the commands that run in its containers.
func limitViewer(r *http.Request, to *url.URL) error {
	// For sizes, each node reads all its volumes. A diff has the options of drivers in a form that hidePasswords does not know.
	if r.Method != http.MethodGet || !viewerMayRead(to.Path) || to.Query().Has("size") || to.Query().Has("diff") {
		return fault.New(http.StatusForbidden, "viewers of this dashboard may not do this: ask one of its admins (%s %s)", r.Method, to.Path)
	}
	query := to.Query()
	filters, err := wire.DecodeFilters(query.Get("filters"))
	if err != nil {
		return err
	}
	for _, filter := range filters["label"] { // a match would confirm a guessed password
		if key, value, _ := strings.Cut(filter, "="); redact.Label(key, value) != value {
			return fault.New(http.StatusForbidden, "viewers of this dashboard may not filter by the value of label %s", key)
		}
	}
	if _, rest, _ := wire.SplitVersion(to.Path); rest == "/events" {
		filters["scope"] = []string{"swarm"}
		text, err := json.Marshal(filters)
		if err != nil {
			return err
		}
		query.Set("filters", string(text))
		to.RawQuery = query.Encode()
	}
	return nil
}

// viewerMayRead reports whether viewers may read a clean path of the API, with or without a version.
func viewerMayRead(target string) bool { return matches(viewerPaths, target) || isStream(target) }

func isStream(target string) bool { return matches(viewerStreams, target) }

func matches(patterns []string, target string) bool {
	_, rest, _ := wire.SplitVersion(target)
	segments := strings.Split(rest, "/")[1:]
	read := &http.Request{Method: http.MethodGet}
	for _, pattern := range patterns {
		if wire.NewRoute(http.MethodGet, pattern, nil, access.Administer).Match(read, segments) {
			return true
		}
	}
	return false
}
