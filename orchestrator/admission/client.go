package admission

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"
	"unicode"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Candidate describes a machine that joins.
type Candidate struct {
	Token        string
	Description  swarm.NodeDescription
	Availability swarm.NodeAvailability
	// Addr is the address of its control port (host:port) that other nodes would dial.
	Addr string
	// DataAddr is the address to which peers send overlay traffic.
	DataAddr netip.Addr
	// Unreached says that the node will report when it has reached another one.
	Unreached bool `json:",omitempty"`
}

// Joined contains the identity of a new node and the data that it needs to start.
type Joined struct {
	NodeID       string
	ClusterID    string
	KeyPEM       []byte
	CertPEM      []byte
	RootPEM      []byte
	Managers     []swarm.Peer
	DataPathPort uint16
	// GossipPort and WireGuardPort are those of store.Cluster.
	GossipPort, WireGuardPort uint16
	// From is the IPv4 address that the manager saw the request come from, or zero if it does not say.
	From netip.Addr
	// Networks contains the names and subnets of all networks. The machine should have no other
	// routes to these subnets.
	Networks []protocol.Network
}

type joinRequest struct {
	Candidate
	CSR []byte
}

// maxAddr is the length of the longest host name with a port.
const maxAddr = 253 + len(":65535")

// Validate implements rpc.Validator.
func (r joinRequest) Validate() error {
	if err := protocol.ValidateDescription(r.Description); err != nil {
		return err
	}
	switch r.Availability {
	case "", swarm.NodeAvailabilityActive, swarm.NodeAvailabilityPause, swarm.NodeAvailabilityDrain:
	default:
		return rpc.Errorf(errdefs.ErrInvalidArgument, "invalid availability %.20q: use active, pause or drain", r.Availability)
	}
	if err := validateAddr(r.Addr); err != nil {
		return err
	}
	return protocol.ValidateDataAddr(r.DataAddr)
}

func validateAddr(addr string) error {
	if len(addr) > maxAddr || strings.ContainsFunc(addr, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return rpc.Errorf(errdefs.ErrInvalidArgument, "the address %.64q is too long or not printable", addr)
	}
	return nil
}

type joinReply struct {
	reply08
	NodeID       string
	ClusterID    string
	CertPEM      []byte
	RootPEM      []byte
	Managers     []swarm.Peer
	DataPathPort uint16
	Networks     []protocol.Network

	GossipPort    uint16     `json:",omitempty"`
	WireGuardPort uint16     `json:",omitempty"`
	From          netip.Addr `json:",omitzero"`
}

type raftJoinRequest struct{ Addr string }

// Validate implements rpc.Validator.
func (r raftJoinRequest) Validate() error { return validateAddr(r.Addr) }

type leaveRequest struct{ Force bool }

type renewRequest struct {
	CSR []byte
	// InRaft says that the node runs as a manager and is not joining raft. If it is not a member, it gets a worker's certificate
	// whatever its role. It may have been promoted again before it learned of its demotion, or restarted during a promotion. As a worker
	// it erases its log, which may have diverged from that of a recovered or restored cluster. The promotion then starts over.
	InRaft bool `json:",omitempty"`
}

type renewReply struct {
	CertPEM, RootPEM []byte
	// Restored is when the cluster was restored from a backup, or zero if it was not.
	Restored time.Time `json:",omitzero"`
}

// Join requests membership from the manager at addr. It sends nothing before the manager has
// presented the root certificate that the token identifies. The error for a token of another
// cluster is certs.ErrForeign (and errdefs.ErrInvalidArgument), and for a wrong or rotated token
// errdefs.ErrPermissionDenied.
func Join(ctx context.Context, addr string, token certs.Token, c Candidate) (Joined, error) {
	key, csr, err := certs.NewRequest()
	if err != nil {
		return Joined{}, err
	}
	client := rpc.NewJoinClient(token)
	defer client.Close()
	c.Token = token.String()
	var r joinReply
	if err := client.Call(ctx, addr, pathJoin, joinRequest{Candidate: c, CSR: csr}, &r); err != nil {
		return Joined{}, err
	}
	// The certificates in the reply must belong to the same root.
	if digest, err := certs.Digest(r.RootPEM); err != nil || digest != token.Digest {
		return Joined{}, fmt.Errorf("manager %s sent a different root certificate than in the TLS handshake: %w", addr, certs.ErrForeign)
	}
	return Joined{
		NodeID: r.NodeID, ClusterID: r.ClusterID, KeyPEM: key, CertPEM: r.CertPEM, RootPEM: r.RootPEM,
		Managers: r.Managers, DataPathPort: r.DataPathPort, GossipPort: r.GossipPort, WireGuardPort: r.WireGuardPort, From: r.From, Networks: r.Networks,
	}, nil
}

// JoinRaft makes this manager a voter. Its control port and raft must be running, because the
// leader first connects to advertise (host:port).
func JoinRaft(ctx context.Context, client *rpc.Client, addr, advertise string) error {
	return client.Call(ctx, addr, pathRaftJoin, raftJoinRequest{Addr: advertise}, nil)
}

// Leave tells the manager at addr that this node leaves. A manager is removed from raft. If the
// others would have no quorum without it, the error is errdefs.ErrFailedPrecondition, unless
// force is set.
func Leave(ctx context.Context, client *rpc.Client, addr string, force bool) error {
	return client.Call(ctx, addr, pathLeave, leaveRequest{Force: force}, nil)
}

// Renew gets a new certificate for the node's current role from the manager at addr, and installs
// it.
func Renew(ctx context.Context, client *rpc.Client, addr string, k *certs.Keeper) error {
	return RenewIf(ctx, client, addr, k, false, func(certs.Role, time.Time) error { return nil })
}

// RenewIf is like Renew, but installs the certificate only if accept returns nil for its role, and
// for the time when the cluster was restored from a backup, if it was. Otherwise it returns the
// error of accept. For inRaft, see renewRequest.
func RenewIf(
	ctx context.Context, client *rpc.Client, addr string, k *certs.Keeper, inRaft bool, accept func(r certs.Role, restored time.Time) error,
) error {
	key, csr, err := k.Request()
	if err != nil {
		return err
	}
	var r renewReply
	if err := client.Call(ctx, addr, pathRenew, renewRequest{CSR: csr, InRaft: inRaft}, &r); err != nil {
		return err
	}
	role, err := certs.RoleOf(r.CertPEM)
	if err == nil {
		err = accept(role, r.Restored)
	}
	if err != nil {
		return err
	}
	if err := k.Replace(key, r.CertPEM, r.RootPEM); err != nil {
		return fmt.Errorf("install the renewed certificate: %w", err)
	}
	return nil
}

var errNotInstalled = errors.New("certificate not installed")

// DismissedBy reports whether this node has left raft according to the manager at addr, which
// refuses it as removed from the cluster or offers it a worker's certificate. It returns that
// manager's node ID.
func DismissedBy(ctx context.Context, client *rpc.Client, addr string, k *certs.Keeper) (manager string, dismissed bool) {
	id, err := client.Identify(ctx, addr)
	if err != nil {
		return "", false
	}
	var offered certs.Role
	err = RenewIf(ctx, client, addr, k, true, func(r certs.Role, _ time.Time) error { // also works with an expired certificate
		offered = r
		return errNotInstalled
	})
	return id.NodeID, errors.Is(err, certs.ErrBlocked) || offered == certs.RoleWorker
}

// ReportTrust reports this node's certificate issuer and trusted root to the manager at addr.
func ReportTrust(ctx context.Context, client *rpc.Client, addr string, k *certs.Keeper) error {
	subject, key := k.Issuer()
	return client.Call(ctx, addr, pathTrust, Trust{TrustRoot: string(k.RootPEM()), CertIssuerSubject: subject, CertIssuerPublicKey: key}, nil)
}
