package store

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
)

// Kinds of Credential and Stack.
const (
	KindCredential Kind = "credential"
	KindStack      Kind = "stack"
)

// Credential lets a person or a program use the API. A certificate or a token is only valid while its Credential exists.
type Credential struct {
	swarm.Meta
	ID string
	// Name is the user. Several credentials may have the same.
	Name string
	// Role is an access.Role. Stacks limits it, unless it is empty.
	Role    string
	Stacks  []string `json:",omitempty"`
	Expires time.Time
	// Parent is the ID of what has issued the credential at a login, or "". It ends with that.
	Parent string `json:",omitempty"`
	// Digest is the SHA-256 of the certificate or, if Token is set, of the bearer token.
	Digest []byte `json:",omitempty"`
	Token  bool   `json:",omitempty"`
	// Dashboard is set for a user whose password that dashboard checks. The entry is never in force, and bars the user once it is Removed.
	Dashboard string `json:",omitempty"`
	Removed   bool   `json:",omitempty"`
}

// Lasting reports whether an admin has issued the credential for about a week or more, and has to replace it.
func (o *Credential) Lasting() bool {
	return !o.Token && o.Parent == "" && o.Expires.Sub(o.CreatedAt) > 6*24*time.Hour
}

// InForce reports whether a credential, which may be nil, is valid at a time. Its Parent is a trust or another credential.
func (v *View) InForce(c *Credential, at time.Time) bool {
	return c != nil && at.Before(c.Expires) && (c.Parent == "" || v.lookup(KindTrust, c.Parent) != nil || v.InForce(v.Credential(c.Parent), at))
}

// Kind implements Object.
func (*Credential) Kind() Kind { return KindCredential }

// Key implements Object.
func (o *Credential) Key() string       { return o.ID }
func (o *Credential) meta() *swarm.Meta { return &o.Meta }
func (o *Credential) clone() Object     { c := *o; return &c }

// Credential returns a credential, or nil if there is none.
func (v *View) Credential(id string) *Credential { return credentialTable.in(v).get(id) }

// Credentials returns all credentials.
func (v *View) Credentials() []*Credential { return credentialTable.in(v).all() }

// Kinds of Trust and Login.
const (
	KindTrust Kind = "trust"
	KindLogin Kind = "login"
)

// Trust gives a role to the holders of certain ID tokens. It is the Parent of their credentials. accessapi.AddTrust explains the fields.
type Trust struct {
	swarm.Meta
	ID, Name, Type, Issuer     string
	CA, ClientID, ClientSecret string   `json:",omitempty"`
	Scopes                     []string `json:",omitempty"`
	// Claims also gets the numeric IDs of a repository, at the first login.
	Claims   map[string][]string
	Role     string
	Stacks   []string `json:",omitempty"`
	Lifetime time.Duration
	// Logins counts them. Each one changes the trust, so that it conflicts with a removal and with other logins.
	Logins uint64 `json:",omitempty"`
}

// Kind implements Object.
func (*Trust) Kind() Kind { return KindTrust }

// Key implements Object.
func (o *Trust) Key() string       { return o.ID }
func (o *Trust) meta() *swarm.Meta { return &o.Meta }
func (o *Trust) clone() Object     { c := *o; return &c }

// TrustByName returns a trust, or nil if there is none.
func (v *View) TrustByName(name string) *Trust { return trustTable.in(v).byName(name) }

// Trusts returns all trusts.
func (v *View) Trusts() []*Trust { return trustTable.in(v).all() }

// Login records that an ID token was used. It stays until the token and its credential have expired, even without its trust.
type Login struct {
	swarm.Meta
	// ID is a hash that identifies the token. User is its subject.
	ID, TrustID, User string
	Expires           time.Time
}

// Kind implements Object.
func (*Login) Kind() Kind { return KindLogin }

// Key implements Object.
func (o *Login) Key() string       { return o.ID }
func (o *Login) meta() *swarm.Meta { return &o.Meta }
func (o *Login) clone() Object     { c := *o; return &c }

// Logins returns all logins.
func (v *View) Logins() []*Login { return loginTable.in(v).all() }

// Stack has what the deployers of a stack may use beyond it.
type Stack struct {
	swarm.Meta
	Name string
	// Networks has the IDs of shared networks.
	Networks []string `json:",omitempty"`
	// Hosts has names and wildcards, and Ports the texts of PortGrants. Paths may end in ":ro".
	Hosts, Ports, Paths []string `json:",omitempty"`
	// MaxReplicas and MaxMemory, in bytes, limit the sum of the stack's services, unless they are zero.
	MaxReplicas, MaxMemory int64 `json:",omitempty"`
	// Images has repositories in their short form. A final * makes one a prefix.
	Images []string `json:",omitempty"`
}

// Kind implements Object.
func (*Stack) Kind() Kind { return KindStack }

// Key implements Object.
func (o *Stack) Key() string       { return o.Name }
func (o *Stack) meta() *swarm.Meta { return &o.Meta }
func (o *Stack) clone() Object     { c := *o; return &c }

// Stack returns the grants of a stack, or nil if it has none.
func (v *View) Stack(name string) *Stack { return stackTable.in(v).get(name) }

// Stacks returns the grants of all stacks.
func (v *View) Stacks() []*Stack { return stackTable.in(v).all() }

const (
	// AutoPort grants the ports whose numbers meshd chooses.
	AutoPort = "auto"
	// OnLoopback begins a grant that holds only for the loopback addresses.
	OnLoopback = "127.0.0.1:"
)

// PortGrant is an entry of Stack.Ports. For AutoPort, it has neither a protocol nor numbers.
type PortGrant struct {
	Protocol    network.IPProtocol
	First, Last uint32
	Loopback    bool
}

// ParsePortGrant parses an entry of Stack.Ports, and reports whether it is valid.
func ParsePortGrant(text string) (g PortGrant, valid bool) {
	if text, g.Loopback = strings.CutPrefix(text, OnLoopback); text == AutoPort {
		return g, true
	}
	r, err := network.ParsePortRange(text)
	g.Protocol, g.First, g.Last = r.Proto(), uint32(r.Start()), uint32(r.End())
	return g, err == nil && g.First > 0 && slices.Contains([]network.IPProtocol{network.TCP, network.UDP, network.SCTP}, g.Protocol)
}

// String returns the entry.
func (g PortGrant) String() (text string) {
	if g.Loopback {
		text = OnLoopback
	}
	switch g.Last {
	case 0:
		return text + AutoPort
	case g.First:
		return fmt.Sprintf("%s%d/%s", text, g.First, g.Protocol)
	}
	return fmt.Sprintf("%s%d-%d/%s", text, g.First, g.Last, g.Protocol)
}

// Overlaps reports whether two grants have a number in common, on any address.
func (g PortGrant) Overlaps(o PortGrant) bool {
	return g.First > 0 && g.Protocol == o.Protocol && g.First <= o.Last && o.First <= g.Last
}

// PortGrants returns the valid entries of Ports.
func (o *Stack) PortGrants() (out []PortGrant) {
	for _, text := range o.Ports {
		if g, valid := ParsePortGrant(text); valid {
			out = append(out, g)
		}
	}
	return out
}

// GrantedToOthers returns a function that reports whether a port is granted to one of all, other than stack.
func GrantedToOthers(all []*Stack, stack string) func(network.IPProtocol, uint32) bool {
	var grants []PortGrant
	for _, o := range all {
		if o.Name != stack {
			grants = append(grants, o.PortGrants()...)
		}
	}
	return func(protocol network.IPProtocol, number uint32) bool {
		return slices.ContainsFunc(grants, PortGrant{Protocol: protocol, First: number, Last: number}.Overlaps)
	}
}
