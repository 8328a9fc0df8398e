package report

import "time"

// A team's dashboard connects as an admin, and acts for its users.
const (
	// UserHeader has a Credential as JSON. It makes an admin's request that of this user.
	UserHeader = "X-Meshd-User"
	// AsUserPath goes before the path of a request with UserHeader or a token. Docker's own socket would ignore both, but refuses
	// unknown paths below /swarm. A manager puts UserHeader into the response.
	AsUserPath = "/swarm/as-user"
)

// Credential describes a user. Clients of the socket have only a Role.
type Credential struct {
	ID, Name, Role string
	Stacks         []string  `json:",omitempty"`
	Expires        time.Time `json:",omitzero"`
	// Trust has the issuer and the claims if this is a trust, which does not expire.
	Trust string `json:",omitempty"`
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
