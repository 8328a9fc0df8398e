// Package volumesapi declares the endpoints for volumes, and their types.
package volumesapi

import (
	"net/http"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/report"
)

const path, operationsPath = "/mesh/volumes", "/mesh/volume-operations"

// The endpoints for volumes. A "*" stands for the name of a volume.
var (
	// List returns the named volumes of all nodes. With the parameter size, it asks the nodes for their sizes.
	List = endpoint.Get[[]Volume](path, access.View, endpoint.Manager)
	// Move starts a move.
	Move = endpoint.Post[MoveRequest, VolumeOp](path+"/*/move", access.Administer, endpoint.Manager).WithStatus(http.StatusCreated)
	// Release lets the tasks that wait for a volume start without it, and returns the copies that it has released. The parameter node
	// selects one of them. With dry-run, it changes nothing.
	Release = endpoint.Post[endpoint.None, []Volume](path+"/*/release", access.Administer, endpoint.Manager)
	// Adopt records where the data of a service is that "meshctl import" is about to create.
	Adopt = endpoint.Post[VolumeAdoption, endpoint.None](path+"/adopt", access.Administer, endpoint.Manager).WithStatus(http.StatusNoContent)
	// Export streams a volume as a tar file. The parameter node selects a copy. An error after the first byte breaks the connection,
	// unless the client promises with the parameter trailers to read ExportResult.
	Export = endpoint.Post[endpoint.None, endpoint.Stream](path+"/*/export", access.Deploy, endpoint.Unlimited)
	// Import fills a volume from the tar file in the request. It responds at once, and reads the rest of the file afterwards. Its
	// parameters are node, replace and strip-components. With dry-run, it only returns an ImportPlan, with status 200.
	Import = endpoint.Post[endpoint.Stream, VolumeOp](path+"/*/import", access.Deploy, endpoint.Unlimited).WithStatus(http.StatusAccepted)
)

// The endpoints for operations. A "*" stands for the ID of an operation or the name of a volume.
var (
	// ListOperations returns the operations, the newest first. The parameter volume selects those on one volume.
	ListOperations = endpoint.Get[[]VolumeOp](operationsPath, access.View, endpoint.Manager)
	// InspectOperation returns one operation. With the parameter wait, it first waits a moment for the operation to end.
	InspectOperation = endpoint.Get[VolumeOp](operationsPath+"/*", access.View, endpoint.Manager)
	// CancelOperation asks the leader to give up an operation.
	CancelOperation = endpoint.Post[endpoint.None, VolumeOp](operationsPath+"/*/cancel", access.Deploy, endpoint.Manager)
)

// The endpoints for drains and scaling.
var (
	// Remains returns what is still on the node with a name or ID. With the parameter containers, it also asks the node itself, once
	// nothing is leaving.
	Remains = endpoint.Get[report.Remains]("/mesh/remains/*", access.Administer, endpoint.Manager)
	// ListMembers says how many members of replicated databases a change would leave. The query describes the change: drain=NODE, or
	// service=NAME&replicas=NUMBER.
	ListMembers = endpoint.Get[[]Members]("/mesh/members", access.View, endpoint.Manager)
)

// The endpoints that managers call on nodes.
var (
	// NodeSizes returns the sizes of the node's volumes.
	NodeSizes = endpoint.Get[Sizes]("/mesh/net/volumes", access.Administer, endpoint.PerNode)
	// NodeContainers returns the names of the node's running containers that are not tasks. No manager has a record of them.
	NodeContainers = endpoint.Get[[]string]("/mesh/net/containers", access.Administer, endpoint.PerNode)
)
