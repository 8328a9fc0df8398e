package admission

import (
	"context"
	"net/netip"
	"time"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

const (
	path = "/v1/locate"
	// callbackTimeout allows for a lost SYN on a slow path.
	callbackTimeout = 3 * time.Second
	// requestsPerSecond and requestsBurst limit the requests of each node.
	requestsPerSecond, requestsBurst = 1, 5
)

// LocateRequest asks where the caller is.
type LocateRequest struct {
	// Callback is the advertised address of the caller's control port. If it is unset, the manager does not call back.
	Callback netip.AddrPort `json:",omitzero"`
}

// LocateReply is what a manager has seen.
type LocateReply struct {
	// From is the source address of the request.
	From netip.Addr
	// AtOwn says that the caller's certificate was shown at LocateRequest.Callback. If it was not, AtSource says the same of that port at
	// From.
	AtOwn, AtSource bool `json:",omitempty"`
	// MappedPort is the source port of the caller's WireGuard packets for the key of Epoch, or zero if none has arrived.
	MappedPort uint16 `json:",omitempty"`
	Epoch      uint64 `json:",omitempty"`
}

// Locate asks the manager at addr.
func Locate(ctx context.Context, via rpc.Caller, addr string, r LocateRequest) (reply LocateReply, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*callbackTimeout)
	defer cancel()
	err = via.Call(ctx, addr, path, r, &reply)
	return reply, err
}

// Locator responds to the requests of nodes.
type Locator struct {
	// Identify returns the identity of the node at an address.
	Identify func(ctx context.Context, addr string) (certs.Identity, error)
	// MappedPort returns the fields of LocateReply with these names for a node. It is optional.
	MappedPort func(nodeID string) (port uint16, epoch uint64)
}

// Register adds the handler to a manager's server.
func (s Locator) Register(server *rpc.Server) {
	pace := rpc.NewRateLimiter(requestsPerSecond, requestsBurst)
	server.Handle(path, rpc.Handler(func(ctx context.Context, r LocateRequest) (LocateReply, error) {
		if err := pace.Wait(ctx, rpc.Peer(ctx).NodeID, 1); err != nil {
			return LocateReply{}, err
		}
		return s.locate(ctx, r)
	}), certs.RoleManager, certs.RoleWorker)
}

func (s Locator) locate(ctx context.Context, r LocateRequest) (LocateReply, error) {
	reply := LocateReply{From: rpc.RemoteAddr(ctx)}
	if s.MappedPort != nil {
		reply.MappedPort, reply.Epoch = s.MappedPort(rpc.Peer(ctx).NodeID)
	}
	if !r.Callback.IsValid() {
		return reply, nil
	}
	ctx, cancel := context.WithTimeout(ctx, callbackTimeout)
	defer cancel()
	atSource := make(chan bool)
	go func() { atSource <- s.isCallerAt(ctx, netip.AddrPortFrom(reply.From, r.Callback.Port())) }()
	reply.AtOwn = s.isCallerAt(ctx, r.Callback)
	if reply.AtOwn {
		cancel()
	}
	reply.AtSource = <-atSource
	return reply, nil
}

func (s Locator) isCallerAt(ctx context.Context, at netip.AddrPort) bool {
	id, err := s.Identify(ctx, at.String())
	return err == nil && id.NodeID == rpc.Peer(ctx).NodeID
}
