package report

import "time"

// Paths of the credentials, of the client's own one, and of the port for users.
const (
	CredentialsPath = "/mesh/access/credentials"
	SelfPath        = "/mesh/access/self"
	APIPath         = "/mesh/access/api"
)

// A team's dashboard connects as an admin, and acts for its users.
const (
	// UserHeader has a Credential as JSON. It makes an admin's request that of this user.
	UserHeader = "X-Meshd-User"
	// AsUserPath goes before the path of a request with UserHeader or a token. Docker's own socket would ignore both, but refuses
	// unknown paths below /swarm. A manager puts UserHeader into the response.
	AsUserPath = "/swarm/as-user"
	// DashboardUsersPath takes DashboardUsers.
	DashboardUsersPath = "/mesh/access/dashboard-users"
)

// DashboardUsers lists all users whose passwords a dashboard checks.
type DashboardUsers struct {
	Dashboard string
	Users     []Credential
}

// UsersCA is the common name of the authority for users.
const UsersCA = "meshd users"

// Credential describes a user. Clients of the socket have only a Role.
type Credential struct {
	ID, Name, Role string
	Stacks         []string  `json:",omitempty"`
	Expires        time.Time `json:",omitzero"`
	// Trust has the issuer and the claims if this is a trust, which does not expire.
	Trust string `json:",omitempty"`
}

// AddCredential asks for a certificate for the key in CSR, or else for a bearer token. A token ends with the sender's own credential.
type AddCredential struct {
	Name, Role string
	Stacks     []string
	Life       time.Duration
	CSR        string
}

// Issued is a new credential. It has either Token, or Certificate and API.
type Issued struct {
	Credential
	API
	Certificate, Token string   `json:",omitempty"`
	Warnings           []string `json:",omitempty"`
}

// API says how users reach the managers. Hosts have the form of DOCKER_HOST, and are missing while the port is off. CA is in PEM.
type API struct {
	Hosts []string `json:",omitempty"`
	CA    string   `json:",omitempty"`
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
	Passed []PassedDevice `json:",omitempty"`
}

// PassedDevice is a device that has passed to the credential with the ID Credential.
type PassedDevice struct {
	Name, User, Credential string
	Expires                time.Time
}
