// Package dashboardapi declares the endpoints of the dashboard.
package dashboardapi

import (
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/report"
)

// Path is the path of the dashboard's page. Its files are below it.
const Path = "/mesh/dashboard"

// The streams consist of server-sent events, and last until the client disconnects.
var (
	// Live sends the cluster's state, and then what changes. With the query parameter "service" or "node", it sends the tasks there.
	Live = endpoint.Get[endpoint.Stream](Path+"/live", access.View, endpoint.Unsynced)
	// Activity sends how busy the nodes are and who connects to which service, every few seconds.
	Activity = endpoint.Get[endpoint.Stream](Path+"/activity", access.View, endpoint.Unsynced)
	// PlanDrain returns what a drain of the node in the query parameter "node" would do.
	PlanDrain = endpoint.Get[report.DrainPlan](Path+"/drain", access.Administer, endpoint.Manager)
)
