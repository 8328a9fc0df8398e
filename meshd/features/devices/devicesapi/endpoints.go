// Package devicesapi declares the endpoints for devices, and their types.
package devicesapi

import (
	"net/http"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/endpoint"
)

const path = "/mesh/devices"

// The endpoints. Renew and Remove take the name of a device. MoveEntry changes where all devices enter the cluster.
var (
	List      = endpoint.Get[[]Device](path, access.View, endpoint.Manager)
	Add       = endpoint.Post[AddDevice, AddedDevice](path, access.Deploy, endpoint.Manager).WithStatus(http.StatusCreated)
	Renew     = endpoint.Post[RenewDevice, Device](path+"/*/renew", access.Deploy, endpoint.Manager)
	Remove    = endpoint.Delete[endpoint.None](path+"/*", access.Deploy, endpoint.Manager).WithStatus(http.StatusNoContent)
	MoveEntry = endpoint.Post[DeviceEntry, endpoint.None]("/mesh/device-entry", access.Administer, endpoint.Manager).
			WithStatus(http.StatusNoContent)
)
