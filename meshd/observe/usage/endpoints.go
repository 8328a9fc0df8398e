package usage

import (
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/endpoint"
)

// The endpoints of managers. The parameter service selects one service.
var (
	// Get returns the CPU time and memory that services use. With service, the parameter history adds the service's history. With
	// history, the parameter task adds the history of the task with that ID.
	Get = endpoint.Get[Report]("/mesh/usage", access.View, endpoint.Unsynced)
	// GetRequests returns the rate, errors and latency of the requests to services.
	GetRequests = endpoint.Get[RequestReport]("/mesh/requests", access.View, endpoint.Unsynced)
)
