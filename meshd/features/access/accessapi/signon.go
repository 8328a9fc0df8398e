package accessapi

import (
	"time"

	"github.com/meshd/meshd/meshd/report"
)

// Types of trusts.
const (
	TrustGitHub = "github"
	TrustGitLab = "gitlab"
	TrustOIDC   = "oidc"
	// TrustDevice is like TrustOIDC, but has a client of its own, which serves all device flows of its issuer.
	TrustDevice = "oidc-device"
)

// ForPeople reports whether a type of trust has a client with which people log in.
func ForPeople(trustType string) bool { return trustType == TrustOIDC || trustType == TrustDevice }

// AddTrust gives a role to the holders of certain ID tokens.
type AddTrust struct {
	Name, Type, Issuer string
	// CA has the certificates that verify the issuer, in PEM. The default is the managers' own list.
	CA string `json:",omitempty"`
	// These are for people. No response has the secret.
	ClientID, ClientSecret string   `json:",omitempty"`
	Scopes                 []string `json:",omitempty"`
	// Claims must all match one of their values. A "*" in a value matches any text.
	Claims map[string][]string
	Role   string
	Stacks []string `json:",omitempty"`
	// Lifetime is that of the credentials, or zero for the default.
	Lifetime time.Duration `json:",omitempty"`
}

// AddedTrust has what a client needs to log in.
type AddedTrust struct {
	// Cluster is the audience of jobs' tokens.
	Cluster string
	report.API
	Warnings []string `json:",omitempty"`
}

// Issuers says where users can log in.
type Issuers struct {
	// Cluster is the audience of jobs' tokens.
	Cluster string
	// Issuers has the URLs of the issuers for people.
	Issuers []string
}

// StartLogin begins the login of a person. The managers keep no state for it.
type StartLogin struct {
	Issuer string
	// RedirectURL is where the issuer sends the browser back to. Without it, the device flow is used.
	RedirectURL string `json:",omitempty"`
}

// StartedLogin says how a login continues.
type StartedLogin struct {
	// URL is the page that the person must open.
	URL string
	// State must equal the parameter "state" with which the same browser comes back. The parameter "code" then goes into Login.Code.
	State string `json:",omitempty"`
	// In the device flow, the person enters UserCode, and the client sends Login at each Interval.
	UserCode string        `json:",omitempty"`
	Interval time.Duration `json:",omitempty"`
	// Login is the request that completes the login. It is secret.
	Login Login
}

// Login asks for a credential. It has an IDToken, or comes from a StartedLogin.
type Login struct {
	IDToken                                         string `json:",omitempty"`
	Issuer, Code, Verifier, RedirectURL, DeviceCode string `json:",omitempty"`
	// Trust selects one of several that match, by name. The default is the one with the highest role.
	Trust string `json:",omitempty"`
	// CSR asks for a certificate instead of a bearer token. It is in PEM.
	CSR string `json:",omitempty"`
}

// LoggedIn is the result of a Login.
type LoggedIn struct {
	// Pending is "authorization_pending" or "slow_down" while a device flow waits for the person. Nothing else is set then.
	Pending    string `json:",omitempty"`
	Name, Role string
	Stacks     []string `json:",omitempty"`
	Expires    time.Time
	// Others has the names of further trusts that match.
	Others []string `json:",omitempty"`
	// Token is a bearer token. A request with a CSR gets Certificate and CA instead, in PEM.
	Token, Certificate, CA string `json:",omitempty"`
}
