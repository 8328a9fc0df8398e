package object

import (
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft"
)

// Containers need the node to forward their packets, but the kernel can only forward for all devices. On a host that did not forward
// before, the overlay therefore drops all other forwarded packets, until another program turns forwarding on too.

// The objects of one IP version. Both have the value Present.
type (
	Forwarding struct{ V6 bool }
	Transit    struct{ V6 bool }
)

func (Forwarding) rank() rank                    { return rankSysctl }
func (o Forwarding) put(*Kernel, any) error      { return link.PutForwarding(o.V6) }
func (o Forwarding) remove(*Kernel, any) error   { return link.DeleteForwarding(o.V6) }
func (Forwarding) describe() (kind, name string) { return "sysctl", "IP forwarding" }

func (Transit) rank() rank                  { return rankTransit }
func (o Transit) put(*Kernel, any) error    { return nft.PutTransit(o.V6) }
func (o Transit) remove(*Kernel, any) error { return nft.DeleteTransit(o.V6) }
func (Transit) describe() (kind, name string) {
	return "rules", "rules against routing between the host's own devices"
}

func readForwarding(current Set) error {
	for _, v6 := range []bool{false, true} {
		f, err := link.ForwardingOf(v6)
		if err != nil {
			return err
		}
		if f == link.ForwardingOwn {
			current[Forwarding{v6}] = Present{}
		}
	}
	return nil
}

func readTransit(current Set) error {
	for _, v6 := range []bool{false, true} {
		drops, err := nft.DropsTransit(v6)
		if err != nil {
			return err
		}
		if drops {
			current[Transit{v6}] = Present{}
		}
	}
	return nil
}
