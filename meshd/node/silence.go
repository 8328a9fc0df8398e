package node

import (
	"context"
	"crypto/x509"
	"errors"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/meshd/meshd/certs"
)

// WhySilent calls the control port of another node, and returns why that fails and what to do, or "" if it does not.
// addr is the node's data address. It may be zero for a manager.
func (n *Node) WhySilent(ctx context.Context, id string, addr netip.Addr) (why, advice string) {
	at := netip.AddrPortFrom(addr, n.cfg.Ports.Control).String()
	for _, p := range slices.Backward(n.others()) {
		if p.NodeID == id {
			at = p.Addr
		}
	}
	switch got, err := n.Client.IdentifyNode(ctx, at); {
	case err != nil:
		why, advice = explainSilence(err)
		return at + ": " + why, advice
	case got.NodeID != id:
		return at + ": the address now belongs to node " + got.NodeID, adviceMoved
	}
	return "", ""
}

const adviceMoved = "if the machines have new addresses, run on each of them, with the addresses of all: meshctl swarm reconnect ADDRESS..."

// explainSilence returns what an error of rpc.Client.IdentifyNode means for a user.
func explainSilence(err error) (why, advice string) {
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	failed, isNetwork := errors.AsType[*net.OpError](err)
	switch {
	case isInvalid && invalid.Reason == x509.Expired && time.Now().After(invalid.Cert.NotAfter):
		return "its certificate expired on " + invalid.Cert.NotAfter.Format(time.DateOnly), "run on each manager: meshctl swarm reconnect"
	case isInvalid && invalid.Reason == x509.Expired:
		return "its certificate is not valid yet", "set the clocks of both machines"
	case errors.Is(err, certs.ErrForeign):
		return "the address belongs to a node of another cluster", adviceMoved
	case errors.Is(err, syscall.ECONNREFUSED):
		return "a machine is there, but meshd is stopped, locked or in no cluster", "see meshctl doctor there; " + adviceMoved
	case isNetwork && failed.Op == "dial":
		return "no response; the machine is off or has another address, or a firewall blocks the port", adviceMoved
	}
	return err.Error(), "see journalctl -u meshd there"
}
