package forwardapi

import (
	"net/http"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/endpoint"
)

var (
	// Session upgrades a connection to Protocol. Path describes the requests in the session.
	Session = endpoint.Post[endpoint.Stream, endpoint.Stream](Path, access.Deploy, endpoint.Unsynced).WithStatus(http.StatusSwitchingProtocols)
	// Wake wakes a service for an exec. It takes SERVICE, SERVICE.SLOT or the ID of a task. The response begins when such a task runs, and
	// the service stays awake until the client closes it.
	Wake = endpoint.Post[endpoint.None, endpoint.Stream]("/mesh/wake/*", access.Deploy, endpoint.Unsynced)
)
