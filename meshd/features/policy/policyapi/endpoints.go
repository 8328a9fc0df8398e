// Package policyapi declares the endpoints for network policy and revocations, and their types.
package policyapi

import (
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/report"
)

const path = "/mesh/policy"

var (
	// List returns the policy. Each query parameter "name" selects a stack, a service or a container, or has the form KIND/NAME. With
	// "if-used", other managers are only asked if one of the selected has a policy, or had one before its last update.
	List = endpoint.Get[Policy](path, access.View, endpoint.Manager)
	// SetStackDefault sets the default of the stack in the query parameter "name". The path has the mode, so that the audit log has it.
	SetStackDefault = endpoint.Post[endpoint.None, endpoint.None](path+"/stack/*", access.Deploy, endpoint.Manager)
	// SetNetworkDefault is like SetStackDefault for a network.
	SetNetworkDefault = endpoint.Post[endpoint.None, endpoint.None](path+"/network/*", access.Administer, endpoint.Manager)
	// Restrict adds and removes restricted ranges.
	Restrict = endpoint.Post[Restriction, endpoint.None](path+"/restrict", access.Administer, endpoint.Manager)
	// Suggest returns the labels that allow what a stack has done in audit mode. Its query parameters are "stack" and, optionally, "since".
	Suggest = endpoint.Get[Suggestion](path+"/suggest", access.View, endpoint.Manager)
	// Revocations returns the nodes that lack a change that takes access away. Each query parameter "name" selects a changed object.
	Revocations = endpoint.Get[[]LateNode](path+"/revocations", access.View, endpoint.Manager)
	// Denials returns the connections that policy does not allow. A manager returns those of all nodes. The query parameter "service"
	// selects one service.
	Denials = endpoint.Get[report.Denials]("/mesh/net/denials", access.ViewAll, endpoint.Local)
)
