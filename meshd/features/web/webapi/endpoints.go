// Package webapi declares the endpoints for the routes and the certificates of a node's HTTP proxy. Package routing has their types.
package webapi

import (
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/routing"
)

const path = "/mesh/http"

var (
	// Status returns what the node serves by host name. With the query parameter "url", it returns only the route that this URL takes.
	Status = endpoint.Get[routing.Status](path, access.View, endpoint.Local)
	// Renew orders a certificate now. It needs a node whose ports are free, which may be a worker.
	Renew = endpoint.Post[routing.Arguments, []routing.Outcome](path+"/"+routing.Renew, access.Administer, endpoint.Local)
	// Import stores a certificate with its chain and key.
	Import = endpoint.Post[routing.Arguments, []routing.Outcome](path+"/"+routing.Import, access.Administer, endpoint.Unlimited)
	// RotateRoot replaces the root of the cluster's own CA, and the certificates that it has signed.
	RotateRoot = endpoint.Post[routing.Arguments, []routing.Outcome](path+"/"+routing.RotateRoot, access.Administer, endpoint.Unlimited)
)
