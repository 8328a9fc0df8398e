package accessapi

import (
	"time"

	"github.com/meshd/meshd/meshd/features/devices/devicesapi"
	"github.com/meshd/meshd/meshd/report"
)

// DashboardUsers lists all users whose passwords a dashboard checks.
type DashboardUsers struct {
	Dashboard string
	Users     []report.Credential
}

// UsersCA is the common name of the authority for users.
const UsersCA = "meshd users"

// AddCredential asks for a certificate for the key in CSR, or else for a bearer token. A token ends with the sender's own credential.
type AddCredential struct {
	Name, Role string
	Stacks     []string
	Life       time.Duration
	CSR        string
}

// UpdateAPI changes the fields that are not nil. Listen is ":PORT" or "off". Names are added to the managers' certificates.
type UpdateAPI struct {
	Listen *string
	Names  *[]string
}

// RemovedCredentials lists what was removed. Silent names the managers that have not confirmed it.
type RemovedCredentials struct {
	// Devices has the names of those that went with them.
	Devices []string `json:",omitempty"`
	IDs     []string
	Silent  []string `json:",omitempty"`
	// Login is set if one was from a login, which the user can repeat.
	Login bool `json:",omitempty"`
	// Passed has the devices that stay, because another credential of their user covers them.
	Passed []devicesapi.PassedDevice `json:",omitempty"`
}
