package node

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/host/ports"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Error texts of Docker.
const (
	listenRule    = "listen address must be an IP address or network interface (with optional port number)"
	advertiseRule = "advertise address must be a non-zero IP address or network interface (with optional port number)"
	dataPathRule  = "data path address must be a non-zero IP address or network interface (without a port number)"
)

// Addresses returns a Record with this node's listening and advertised addresses. They follow from the user's input and the machine's
// interfaces. control is the default port. It also replaces Docker's default port, which Docker's clients always send.
func Addresses(control uint16, listen, advertise, data string) (Record, error) {
	var rec Record
	ifs, err := machine.Interfaces()
	if err != nil {
		return rec, err
	}
	listen = cmp.Or(listen, "0.0.0.0")
	resolve := func(given string, port uint16, rule string) (netip.AddrPort, error) {
		a, err := machine.ResolveAddress(given, port, ifs)
		if errors.Is(err, machine.ErrNoInterface) {
			return a, fmt.Errorf("%s: %w", rule, err)
		}
		if a.Port() == ports.Default().Control {
			a = netip.AddrPortFrom(a.Addr(), control)
		}
		return a, err
	}
	l, err := resolve(listen, control, listenRule)
	if err != nil {
		return rec, err
	}
	rec.ListenAddr = l.String()
	if advertise == "" && !l.Addr().IsUnspecified() {
		advertise = listen
	}
	if rec.AdvertiseAddr, err = resolve(advertise, l.Port(), advertiseRule); err != nil {
		return rec, err
	}
	if rec.AdvertiseAddr.Addr().IsUnspecified() {
		return rec, rpc.Errorf(errdefs.ErrInvalidArgument, advertiseRule)
	}
	rec.DataAddr = rec.AdvertiseAddr.Addr()
	if data != "" {
		p, err := resolve(data, control, dataPathRule)
		if err != nil {
			return rec, err
		}
		if _, _, err := net.SplitHostPort(data); err == nil || p.Addr().IsUnspecified() {
			return rec, rpc.Errorf(errdefs.ErrInvalidArgument, dataPathRule)
		}
		rec.DataAddr = p.Addr()
	}
	return rec.withDevices(ifs), nil
}

// Foreign returns the advertised addresses that this machine does not have. They are behind address translation, or mistyped.
func (rec Record) Foreign() []netip.Addr {
	return slices.DeleteFunc(slices.Compact([]netip.Addr{rec.AdvertiseAddr.Addr(), rec.DataAddr}), machine.Has)
}

// LacksAddress reports whether the machine had the advertised address, and does not have it now.
func (rec Record) LacksAddress() bool {
	return rec.AdvertiseDevice != "" && !machine.Has(rec.AdvertiseAddr.Addr())
}

// ownAddress returns the advertised address or, if that is on no interface, Behind. It is zero if that is unknown.
func (rec Record) ownAddress() netip.Addr {
	if rec.AdvertiseDevice == "" {
		return rec.Behind
	}
	return rec.AdvertiseAddr.Addr()
}

// withDevices returns the record with the interfaces that have the node's addresses. An address behind address translation is on none of
// them, and Moved never changes it.
func (rec Record) withDevices(ifs []machine.Interface) Record {
	if d, subnet := deviceOf(rec.AdvertiseAddr.Addr(), ifs); d != "" {
		rec.AdvertiseDevice, rec.AdvertiseSubnet = d, subnet
	} else if has, _ := deviceOf(rec.Behind, ifs); has == "" && rec.AdvertiseDevice == "" && len(ifs) > 0 {
		rec.Behind = ifs[0].Addrs[0]
	}
	if d, subnet := deviceOf(rec.DataAddr, ifs); d != "" {
		rec.DataDevice, rec.DataSubnet = d, subnet
	}
	for _, i := range ifs {
		if slices.Contains(i.Addrs, rec.ownAddress()) {
			rec.Card = i.Card
		}
	}
	return rec
}

// Moved returns the record with the current addresses of those interfaces if they no longer have the previous ones. It reports whether
// an address has changed. An address is kept while its interface has none.
func (rec Record) Moved(ifs []machine.Interface) (Record, bool) {
	advertise := follow(rec.AdvertiseAddr.Addr(), rec.AdvertiseDevice, rec.AdvertiseSubnet, ifs)
	out := rec.at(advertise, follow(rec.DataAddr, rec.DataDevice, rec.DataSubnet, ifs))
	return out, !out.SameAddresses(rec)
}

// SameAddresses reports whether other nodes know both records by the same addresses.
func (rec Record) SameAddresses(o Record) bool {
	return rec.AdvertiseAddr == o.AdvertiseAddr && rec.DataAddr == o.DataAddr
}

func (rec Record) at(advertise, data netip.Addr) Record {
	if host, port, err := net.SplitHostPort(rec.ListenAddr); err == nil && host == rec.AdvertiseAddr.Addr().String() {
		rec.ListenAddr = net.JoinHostPort(advertise.String(), port)
	}
	self := slices.Index(rec.Managers, swarm.Peer{NodeID: rec.NodeID, Addr: rec.AdvertiseAddr.String()})
	rec.AdvertiseAddr, rec.DataAddr = netip.AddrPortFrom(advertise, rec.AdvertiseAddr.Port()), data
	if rec.Managers = slices.Clone(rec.Managers); self >= 0 {
		rec.Managers[self].Addr = rec.AdvertiseAddr.String()
	}
	return rec
}

// Readdress has the addresses or interfaces that a user has named for a node. Either may be empty.
type Readdress struct{ Advertise, Data string }

// AtCurrentAddress returns the record after Moved, with the addresses that a user has named. A typo would cut the node off, so an
// address that the machine lacks must look like NAT: the node is known to be behind a router, or a public address replaces a private one.
func (rec Record) AtCurrentAddress(named Readdress) (Record, error) {
	if ifs, err := machine.Interfaces(); err == nil {
		rec, _ = rec.Moved(ifs)
	}
	advertise, data := named.Advertise, named.Data
	if advertise+data == "" {
		return rec, nil
	}
	if data == "" && rec.DataAddr != rec.AdvertiseAddr.Addr() {
		data = rec.DataAddr.String()
	}
	to, err := Addresses(rec.AdvertiseAddr.Port(), "", cmp.Or(advertise, rec.AdvertiseAddr.String()), data)
	switch {
	case err != nil:
		return rec, err
	case to.AdvertiseAddr.Port() != rec.AdvertiseAddr.Port():
		return rec, rpc.Errorf(errdefs.ErrInvalidArgument, "the control port stays %d: give the address without a port", rec.AdvertiseAddr.Port())
	case len(to.Foreign()) > 0 && rec.AdvertiseDevice != "" && rec.DataDevice != "" && !rec.mayBeBehind(to.Foreign()[0]):
		return rec, rpc.Errorf(errdefs.ErrInvalidArgument, "%s is not an address of this machine", to.Foreign()[0])
	}
	if to.SameAddresses(rec) {
		return rec, nil
	}
	listen, own := rec.ListenAddr, rec.ownAddress()
	rec = rec.at(to.AdvertiseAddr.Addr(), to.DataAddr)
	rec.AdvertiseDevice, rec.DataDevice, rec.NAT, rec.Adopted = to.AdvertiseDevice, to.DataDevice, protocol.NATNone, false
	if len(to.Foreign()) > 0 && machine.Has(own) {
		rec.ListenAddr, rec.Behind = listen, own
	}
	return rec, nil
}

func (rec Record) mayBeBehind(router netip.Addr) bool {
	return rec.NAT != protocol.NATNone || rec.DataAddr.IsPrivate() && !router.IsPrivate()
}

// follow returns addr or, if the machine no longer has it, an address of the same family on the same interface. Failing that, it returns one
// in the same subnet, since interfaces get new names. It takes no other: a private interface may only be late, and a public one is not safe.
func follow(addr netip.Addr, device string, subnet netip.Prefix, ifs []machine.Interface) netip.Addr {
	if has, _ := deviceOf(addr, ifs); device == "" || has != "" {
		return addr
	}
	for _, i := range ifs {
		at := slices.IndexFunc(i.Addrs, func(a netip.Addr) bool { return a.Is4() == addr.Is4() })
		if i.Name == device && at >= 0 {
			return i.Addrs[at]
		}
	}
	for _, i := range ifs {
		if at := slices.Index(i.Subnets, subnet); at >= 0 {
			return i.Addrs[at]
		}
	}
	return addr
}

// deviceOf returns the name of the interface with an address and its subnet there, or zero values if there is none.
func deviceOf(addr netip.Addr, ifs []machine.Interface) (string, netip.Prefix) {
	for _, i := range ifs {
		if at := slices.Index(i.Addrs, addr); at >= 0 {
			return i.Name, i.Subnets[at]
		}
	}
	return "", netip.Prefix{}
}
