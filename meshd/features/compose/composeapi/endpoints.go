// Package composeapi declares the endpoints for "meshctl compose", and their types. They inspect images and nodes, and move a project
// between Docker Compose and the cluster.
package composeapi

import (
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/endpoint"
)

const prefix = "/mesh/projects/"

// The endpoints. A manager passes all except InspectImage on to nodes, with the same path and request. Nodes of the previous release must
// understand these calls.
var (
	// InspectImage returns what an image declares.
	InspectImage = endpoint.Post[ImageRequest, Image](prefix+"image", access.Deploy, endpoint.Unlimited)
	// Adopt names the anonymous volumes of a task, and returns the names of those that the task had.
	Adopt = endpoint.Post[Adoption, []string](prefix+"adopt", access.Deploy, endpoint.Unlimited)
	// Inventories returns what each node has of a project.
	Inventories = endpoint.Post[InventoryRequest, []Inventory](prefix+"survey", access.Administer, endpoint.Unlimited)
	// Check only makes the checks of Take.
	Check = endpoint.Post[Move, Done](prefix+"check", access.Administer, endpoint.Unlimited)
	// Take takes a project over from Compose.
	Take = endpoint.Post[Move, Done](prefix+"take", access.Administer, endpoint.Unlimited)
	// Finish completes a takeover.
	Finish = endpoint.Post[Move, Done](prefix+"finish", access.Administer, endpoint.Unlimited)
	// Return gives a project back to Compose.
	Return = endpoint.Post[Move, Done](prefix+"return", access.Administer, endpoint.Unlimited)
)

// Done is the response to a Move. Unlike endpoint.None, it is sent as {}.
type Done struct{}
