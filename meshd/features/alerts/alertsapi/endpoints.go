// Package alertsapi declares the endpoints for alert channels, and their types.
package alertsapi

import (
	"net/http"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/endpoint"
)

const path = "/mesh/channels"

// The endpoints for channels, which are the places to which messages about problems go. No response has a channel's URL. Test and Remove
// take the name of a channel.
var (
	List   = endpoint.Get[[]Channel](path, access.Administer, endpoint.Manager)
	Add    = endpoint.Post[AddChannel, Channel](path, access.Administer, endpoint.Manager).WithStatus(http.StatusCreated)
	Test   = endpoint.Post[endpoint.None, endpoint.None](path+"/*/test", access.Administer, endpoint.Manager).WithStatus(http.StatusNoContent)
	Remove = endpoint.Delete[endpoint.None](path+"/*", access.Administer, endpoint.Manager).WithStatus(http.StatusNoContent)
)
