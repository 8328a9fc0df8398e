// Package floatingapi declares the endpoints for floating IPs, and their types.
package floatingapi

import (
	"net/http"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/endpoint"
)

const path = "/mesh/addresses"

// The endpoints. Those that change an address respond when the nodes have done so. The address is part of their paths, so that the audit
// log has it.
var (
	List   = endpoint.Get[[]Address](path, access.ViewAll, endpoint.Unsynced)
	Create = endpoint.Post[CreateRequest, Address](path+"/*/create", access.Administer, endpoint.Unlimited).WithStatus(http.StatusCreated)
	Update = endpoint.Post[UpdateRequest, Address](path+"/*/update", access.Administer, endpoint.Unlimited)
	Move   = endpoint.Post[MoveRequest, Address](path+"/*/move", access.Administer, endpoint.Unlimited)
	Remove = endpoint.Delete[Removal](path+"/*", access.Administer, endpoint.Unlimited)
)
