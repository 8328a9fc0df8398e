package machine

import (
	"errors"
	"net"
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/observe"
	"github.com/meshd/meshd/orchestrator/rpc"
)

// ExplainPortInUse returns an error that names the process if err is about a port in use. otherwise is the alternative to ending that process.
// It returns any other error unchanged.
func ExplainPortInUse(err error, otherwise string) error {
	var op *net.OpError
	if !errors.Is(err, unix.EADDRINUSE) || !errors.As(err, &op) || op.Addr == nil {
		return err
	}
	at, perr := netip.ParseAddrPort(op.Addr.String())
	if perr != nil {
		return err
	}
	return rpc.Errorf(errdefs.ErrUnavailable, "port %d/%s is in use on this machine by %s: end that, or %s", at.Port(), op.Net, holderOf(op.Net, at.Port()), otherwise)
}

// holderOf returns the name of the process that listens on a port.
func holderOf(network string, port uint16) string {
	protocol := ipvs.TCP
	if network == "udp" {
		protocol = ipvs.UDP
	}
	sockets, _ := observe.Sockets() // after an error, the process is unknown
	i := slices.IndexFunc(sockets, func(s observe.Socket) bool { return s.Protocol == protocol && s.Addr.Port() == port })
	if i < 0 {
		return "another program"
	}
	return observe.ProcessOf(sockets[i])
}
