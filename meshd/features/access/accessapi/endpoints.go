// Package accessapi declares the endpoints for credentials, single sign-on and grants, and their types.
package accessapi

import (
	"net/http"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/report"
)

const path = "/mesh/access"

// The endpoints for credentials, and for the port on which managers serve users.
var (
	// Self returns the client's own credential.
	Self = endpoint.Get[report.Credential](path+"/self", access.View, endpoint.Local)
	// List returns the credentials and the trusts.
	List = endpoint.Get[[]report.Credential](path+"/credentials", access.Administer, endpoint.Manager)
	// Add issues a credential.
	Add = endpoint.Post[AddCredential, report.Issued](path+"/credentials", access.Administer, endpoint.Manager).WithStatus(http.StatusCreated)
	// Remove removes the credentials and trusts whose name or ID is in the query parameter "name".
	Remove = endpoint.Delete[RemovedCredentials](path+"/credentials", access.Administer, endpoint.Manager)
	// SetDashboardUsers replaces the list of a dashboard's users.
	SetDashboardUsers = endpoint.Post[DashboardUsers, endpoint.None](path+"/dashboard-users", access.Administer, endpoint.Manager).
				WithStatus(http.StatusNoContent)
	// GetAPI returns the settings of the port for users.
	GetAPI = endpoint.Get[report.API](path+"/api", access.Administer, endpoint.Manager)
	// SetAPI changes the settings of the port for users, and responds when all managers have applied them.
	SetAPI = endpoint.Post[UpdateAPI, report.API](path+"/api", access.Administer, endpoint.Manager)
)

// The endpoints for single sign-on. Only CreateTrust needs a credential. The public ones also need a manager. Their mode is Local, because
// their rate limit must apply before they wait for the leader.
var (
	CreateTrust = endpoint.Post[AddTrust, AddedTrust](path+"/trusts", access.Administer, endpoint.Manager).WithStatus(http.StatusCreated)
	ListIssuers = endpoint.Get[Issuers](path+"/issuers", access.Public, endpoint.Local)
	BeginLogin  = endpoint.Post[StartLogin, StartedLogin](path+"/login/start", access.Public, endpoint.Local)
	FinishLogin = endpoint.Post[Login, LoggedIn](path+"/login", access.Public, endpoint.Local)
)

// The endpoints for grants. Grant also takes grants back.
var (
	ListGrants = endpoint.Get[[]Grants]("/mesh/grants", access.View, endpoint.Manager)
	Grant      = endpoint.Post[ChangeGrants, Grants]("/mesh/grants", access.Administer, endpoint.Manager)
)
