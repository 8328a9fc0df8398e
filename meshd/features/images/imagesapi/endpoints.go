// Package imagesapi declares the endpoints with which meshctl brings images into a cluster without a registry, and their types.
package imagesapi

import (
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/orchestrator/images/transfer"
)

const path = "/mesh/images"

// The endpoints. All except Pin take the image in the parameter name.
var (
	// Pin records images of the manager's engine in the cluster.
	Pin = endpoint.Post[PinRequest, References](path+"/pin", access.Deploy, endpoint.Manager)
	// Pinned returns the reference of the image that was last pinned under a name. It returns "" if no node has that image, or if one
	// from a registry has replaced it.
	Pinned = endpoint.Get[string](path+"/pin", access.Deploy, endpoint.Manager)
	// Local returns the reference with a digest for a name without asking a registry, or "" if there is none.
	Local = endpoint.Get[string](path+"/local", access.Deploy, endpoint.Manager)
	// Offer returns the layers that the manager lacks.
	Offer = endpoint.Post[Upload, []transfer.Blob](path+"/offer", access.Deploy, endpoint.Unlimited)
	// Push loads an image into the manager's engine. The body is an Upload, directly followed by the content of its layers.
	Push = endpoint.Post[endpoint.Stream, Uploaded](path+"/upload", access.Deploy, endpoint.Unsynced)
)
