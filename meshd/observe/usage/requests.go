package usage

import "github.com/meshd/meshd/meshd/routing/measure"

// NodeRequestsPath is where nodes serve a list of measure.Sample to managers.
const NodeRequestsPath = "/mesh/net/requests"

// RequestReport has the requests that all nodes have seen in about the last minute, sorted by service.
type RequestReport struct {
	Requests []Requests
	// Missing is empty unless the figures are partial.
	Missing []Missing `json:",omitempty"`
}

// Requests describes the requests to a service from one caller, or by one route.
type Requests struct {
	measure.Key
	measure.Figures
}
