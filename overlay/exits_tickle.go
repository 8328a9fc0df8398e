package overlay

import (
	"cmp"
	"net/netip"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/sockdiag"
)

// tickleRerouted has the TCP connections of containers send a packet if their gateway has changed. The new gateway may not know a
// connection, and a container that waits for its server would never find out. o.mu is held.
func (o *Overlay) tickleRerouted(ports []port, before encodedExits) {
	now, _ := o.current[exitTableObject{}].(encodedExits)
	if now == before {
		return
	}
	was, is := before.decode().Local, now.decode().Local
	for _, p := range ports {
		for _, a := range p.Addrs {
			if !p.Mesh || p.unused || was[a.Addr()] == is[a.Addr()] {
				continue
			}
			if err := o.tickle(p.nsid, a.Addr()); err != nil {
				o.cfg.Logger.Warn("cannot check idle connections after a change of their gateway", "task", p.TaskID, "error", err)
			}
		}
	}
}

func (o *Overlay) tickle(nsid int, a netip.Addr) error {
	ns, err := o.kernel.namespace(nsid)
	if ns == nil {
		return err
	}
	defer ns.Close()
	return link.InContainer(ns, func() error {
		var failure error
		err := sockdiag.EachConnection(a, func(_ *sockdiag.Conn, s sockdiag.Socket) {
			failure = cmp.Or(failure, sockdiag.Tickle(s.Remote, s.Local))
		})
		return cmp.Or(err, failure)
	})
}
