package dataplane

import (
	"net/netip"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/sockdiag"
)

// FollowDevices closes the sockets that containers have with devices which are gone. A server would keep their locks for hours.
func (r *Resetter) FollowDevices(now []protocol.Device, containers []ipvs.Client) {
	gone := map[netip.Addr]bool{}
	for _, d := range r.devices {
		gone[d.Addr] = true
	}
	for _, d := range now {
		delete(gone, d.Addr)
	}
	if r.devices = now; len(gone) == 0 {
		return
	}
	for _, c := range containers {
		for _, a := range c.Addrs {
			err := r.visit(a, func(conn *sockdiag.Conn, s sockdiag.Socket) bool {
				return gone[s.Remote.Addr()] && conn.Destroy(s) != nil
			})
			if err != nil {
				r.Logger.Warn("cannot close the connections of a removed device", "address", a.Addr, "error", err)
			}
		}
	}
}
