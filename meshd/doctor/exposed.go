package doctor

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/internal/internet"
	"github.com/meshd/meshd/overlay"
)

// exposure warns if anybody can send to the tunnel's port at a public address. That is no problem by itself, since the provider may have a
// firewall in front of the machine.
func exposure(port uint16, forwarded []netip.Addr) Finding {
	addrs, err := overlay.LocalAddrs()
	if err != nil {
		return Skip(exposureCheck, err)
	}
	return exposureOf(append(addrs, forwarded...), port, overlay.OpenToAll)
}

const exposureCheck = "VXLAN port"

func exposureOf(addrs []netip.Addr, port uint16, openToAll func(v6 bool, port uint16) (bool, error)) Finding {
	for _, v6 := range []bool{false, true} {
		i := slices.IndexFunc(addrs, func(a netip.Addr) bool { return a.Is6() == v6 && internet.HasAddr(a) })
		if i < 0 {
			continue
		}
		open, err := openToAll(v6, port)
		if err != nil {
			return Skip(exposureCheck, err)
		}
		if open {
			f := Pass(exposureCheck, "%d/udp is open to everybody at the public address %s: "+
				"a sender that forges a node's address reaches unencrypted networks", port, addrs[i])
			f.Advice = fmt.Sprintf("unless your provider's firewall closes it, turn on a firewall here, or remove its rule for %d/udp (\"meshctl setup\" removes those of earlier versions); meshd opens the port for the other nodes", port)
			return f
		}
	}
	return Pass(exposureCheck, "%d/udp is not open to everybody at a public address of this machine", port)
}
