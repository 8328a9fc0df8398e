package overlay

import (
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft"
)

// Containers need the node to forward their packets, but the kernel can only forward for all devices. On a host that did not forward
// before, the overlay therefore drops all other forwarded packets, until another program turns forwarding on too.

// The objects of one IP version. Both have the value present.
type (
	forwardingObject struct{ v6 bool }
	transitObject    struct{ v6 bool }
)

func (forwardingObject) rank() rank                       { return rankSysctl }
func (o forwardingObject) put(*linuxKernel, any) error    { return link.PutForwarding(o.v6) }
func (o forwardingObject) remove(*linuxKernel, any) error { return link.DeleteForwarding(o.v6) }
func (forwardingObject) describe() (kind, name string)    { return "sysctl", "IP forwarding" }

func (transitObject) rank() rank                       { return rankTransit }
func (o transitObject) put(*linuxKernel, any) error    { return nft.PutTransit(o.v6) }
func (o transitObject) remove(*linuxKernel, any) error { return nft.DeleteTransit(o.v6) }
func (transitObject) describe() (kind, name string) {
	return "rules", "rules against routing between the host's own devices"
}

// wantForwarding lets the node forward its containers' packets of one IP version.
func wantForwarding(w objects, host hostInfo, v6 bool) {
	if !host.routes[v6] {
		w[transitObject{v6}], w[forwardingObject{v6}] = present{}, present{}
	}
}

// readRouting reads for which IP versions the host forwards for reasons of its own.
func readRouting(host *hostInfo) error {
	host.routes = map[bool]bool{}
	for _, v6 := range []bool{false, true} {
		f, err := link.ForwardingOf(v6)
		if err != nil {
			return err
		}
		host.routes[v6] = f == link.ForwardingHost
	}
	return nil
}

func readForwarding(current objects) error {
	for _, v6 := range []bool{false, true} {
		f, err := link.ForwardingOf(v6)
		if err != nil {
			return err
		}
		if f == link.ForwardingOwn {
			current[forwardingObject{v6}] = present{}
		}
	}
	return nil
}

func readTransit(current objects) error {
	for _, v6 := range []bool{false, true} {
		drops, err := nft.DropsTransit(v6)
		if err != nil {
			return err
		}
		if drops {
			current[transitObject{v6}] = present{}
		}
	}
	return nil
}
