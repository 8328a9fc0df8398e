// Package credential issues and verifies the client certificates and bearer tokens of API users.
//
// [Issue] stores the digest of each credential, and [Proof.Find] looks up what a client has presented. A request therefore needs no
// signature check, and the CA's key alone is not enough to create a user.
package credential

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

// TokenPrefix starts each bearer token. The credential's ID and a secret follow.
const TokenPrefix = "meshd_"

const maxName, maxLife = 255, 3660 * 24 * time.Hour

var stackName = regexp.MustCompile(`^[a-zA-Z0-9][\w.-]*$`)

// CheckRole returns an error unless a user can have a role for some stacks.
func CheckRole(role string, stacks []string) error {
	if !access.Role(role).Valid() {
		return invalid("there is no role %q: choose viewer, operator, deployer or admin", role)
	}
	if access.Role(role) == access.Admin && len(stacks) > 0 {
		return invalid("an admin cannot be limited to stacks: choose the role deployer")
	}
	for _, s := range stacks {
		if len(s) > maxName || !stackName.MatchString(s) {
			return invalid("%q is not the name of a stack; repeat --stack for several", s)
		}
	}
	return nil
}

// Issue checks and stores a credential with the Name, Role, Stacks, Expires and Parent of c. The ID is optional. It returns a certificate
// for a request in PEM, or a bearer token if csr is empty.
func Issue(tx *store.Tx, c store.Credential, csr string) (out report.Issued, _ error) {
	switch err := CheckRole(c.Role, c.Stacks); {
	case err != nil:
		return out, err
	case c.Name == "" || len(c.Name) > maxName || strings.ContainsFunc(c.Name, func(r rune) bool { return !unicode.IsGraphic(r) }):
		return out, invalid("the name of a user has 1 to %d printable characters", maxName)
	case time.Until(c.Expires) <= 0 || time.Until(c.Expires) > maxLife:
		return out, invalid("a credential must expire in the future, and within ten years")
	case c.ID == "":
		c.ID = store.NewID()
	}
	c.Expires, c.Stacks, c.Token = c.Expires.UTC(), slices.Compact(slices.Sorted(slices.Values(c.Stacks))), csr == ""
	out.Credential = Describe(&c)
	if c.Token {
		out.Token = TokenPrefix + c.ID + "." + rand.Text()
		c.Digest = digest([]byte(out.Token))
	} else {
		cert, err := sign(tx.Cluster().API, &c, csr)
		if err != nil {
			return out, err
		}
		block, _ := pem.Decode(cert)
		out.Certificate, out.API, c.Digest = string(cert), API(tx.View), digest(block.Bytes)
	}
	tx.Create(&c)
	if access.Role(c.Role) == access.Deployer {
		Delegate(tx, c.Stacks)
	}
	return out, nil
}

// Delegate records that stacks have a deployer of their own. Their tasks with the label mesh.api see no other stack from then on.
func Delegate(tx *store.Tx, stacks []string) {
	next := *tx.Cluster()
	added := slices.DeleteFunc(slices.Clone(stacks), func(s string) bool { return slices.Contains(next.Delegated, s) })
	if len(added) > 0 {
		next.Delegated = slices.Concat(next.Delegated, added)
		tx.Update(&next)
	}
}

func sign(api store.API, c *store.Credential, csr string) ([]byte, error) {
	if api.Port == 0 {
		return nil, invalid("the managers have no port for users yet; open one with: meshctl swarm update --api :2376")
	}
	ca, err := certs.ParseCA(api.Cert, api.Key)
	if err != nil {
		return nil, err
	}
	cert, err := ca.SignClient([]byte(csr), pkix.Name{CommonName: c.Name, SerialNumber: c.ID}, c.Expires)
	if err != nil {
		return nil, invalid("%v", err)
	}
	return cert, nil
}

// Describe returns a credential as clients see it.
func Describe(c *store.Credential) report.Credential {
	return report.Credential{ID: c.ID, Name: c.Name, Role: c.Role, Stacks: c.Stacks, Expires: c.Expires}
}

// API returns how users reach the managers.
func API(v *store.View) (out report.API) {
	api := v.Cluster().API
	if api.Port == 0 {
		return out
	}
	hosts := slices.Clone(api.Names)
	for _, n := range v.Nodes() {
		if n.ManagerStatus != nil {
			host, _, _ := net.SplitHostPort(n.ManagerStatus.Addr)
			hosts = append(hosts, host)
		}
	}
	for _, host := range hosts {
		out.Hosts = append(out.Hosts, "tcp://"+net.JoinHostPort(host, fmt.Sprint(api.Port)))
	}
	out.CA = string(api.Cert)
	return out
}

// Proof is what a client has presented.
type Proof struct {
	id     string
	digest []byte
}

// OfToken returns the proof in a text that starts with TokenPrefix. No certificate starts like that.
func OfToken(token string) Proof {
	id, _, _ := strings.Cut(strings.TrimPrefix(token, TokenPrefix), ".")
	return Proof{id, digest([]byte(token))}
}

// OfCertificate returns the proof of a client that has the key of a certificate.
func OfCertificate(c *x509.Certificate) Proof { return Proof{c.Subject.SerialNumber, digest(c.Raw)} }

// Find returns the credential, or nil unless it is valid now.
func (p Proof) Find(v *store.View) *store.Credential {
	if c := v.Credential(p.id); v.InForce(c, time.Now()) && subtle.ConstantTimeCompare(c.Digest, p.digest) == 1 {
		return c
	}
	return nil
}

func digest(data []byte) []byte {
	sum := sha256.Sum256(data)
	return sum[:]
}

func invalid(format string, args ...any) error {
	return errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf(format, args...))
}
