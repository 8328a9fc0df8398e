package dataplane

import (
	"cmp"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/host/machine"
)

// WireGuard is implemented by overlay.Overlay.
type WireGuard interface {
	WireGuardPort() uint16
	Unreached() (map[string]bool, <-chan struct{})
}

func (d *Dataplane) unreached() (map[string]bool, <-chan struct{}) {
	if d.cfg.WireGuard == nil {
		return nil, nil
	}
	return d.cfg.WireGuard.Unreached()
}

// wireGuardPort returns the first of this node's two ports for WireGuard. The node gives way to a program or a published port, such as
// that of wg-easy, and peers learn the new ports with its keys. It never goes back, since that program may only be restarting.
func (d *Dataplane) wireGuardPort(self Identity, balanced ipvs.State) uint16 {
	if d.cfg.WireGuard == nil || self.FixedWireGuardPort || self.NodeID == "" {
		return self.WireGuardPort
	}
	last := d.cfg.WireGuard.WireGuardPort()
	port, published := cmp.Or(last, self.WireGuardPort), map[uint16]bool{}
	for _, s := range balanced.Services {
		if s.Protocol == ipvs.UDP && s.VNI == balanced.MeshVNI {
			published[s.Port] = true
		}
	}
	if d.portChecked && last != 0 && !published[port] && !published[port+1] {
		return port
	}
	d.portChecked = true
	free := machine.FreeWireGuardPort(port, published)
	if free != port {
		d.log.Warn("WireGuard port is in use, taking another one", "taken", port, "port", free)
	}
	return free
}
