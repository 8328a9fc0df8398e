package audit

import (
	"context"
	"net"
	"net/http"

	"github.com/meshd/meshd/internal/proc"
	"github.com/meshd/meshd/meshd/access"
)

// Peer is the client of a request: a process on this machine, the holder of a client certificate,
// or another node of the cluster.
type Peer struct {
	UID *uint32 `json:"uid,omitempty"`
	PID int32   `json:"pid,omitempty"`
	// Name is the user, or the common name of a certificate for --tlsverify.
	Name string `json:"name,omitempty"`
	// Role and Credential are those of a user.
	Role       access.Role `json:"role,omitempty"`
	Credential string      `json:"credential,omitempty"`
	// Via names the admin, such as a dashboard, who has acted for the user.
	Via string `json:"via,omitempty"`
	// Addr is the client's address if it uses TCP.
	Addr string `json:"addr,omitempty"`
	// Cluster is set for requests that managers send through this node's tunnel.
	Cluster bool `json:"cluster,omitempty"`
}

type peerKey struct{}

// WithPeer returns a context with the client at the other end of c. For a unix socket, this is the user and
// the process that opened the connection.
func WithPeer(ctx context.Context, c net.Conn) context.Context {
	if c.LocalAddr().Network() != "unix" {
		return context.WithValue(ctx, peerKey{}, Peer{Addr: c.RemoteAddr().String()})
	}
	var p Peer
	if sc, ok := c.(*net.UnixConn); ok {
		if cred, err := proc.Peer(sc); err == nil { // otherwise the process stays unknown
			p.UID, p.PID = &cred.Uid, cred.Pid
		}
	}
	return context.WithValue(ctx, peerKey{}, p)
}

// PeerOf returns the client of a request. A request whose context is not from WithPeer came through the node's tunnel.
func PeerOf(r *http.Request) Peer {
	p, ok := r.Context().Value(peerKey{}).(Peer)
	p.Cluster = !ok
	if u := access.UserOf(r.Context()); u.Name != "" || u.Restricted() { // a stranger's certificate may have any name
		p.Name, p.Role, p.Credential, p.Via = u.Name, u.Role, u.Credential, u.Via
	} else if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		p.Name = r.TLS.PeerCertificates[0].Subject.CommonName
	}
	return p
}
