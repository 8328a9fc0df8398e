package node

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/host/ports"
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

// withDevices returns the record with the interfaces that have the node's addresses. An address behind address translation is on none of
// them, and Moved never changes it.
func (rec Record) withDevices(ifs []machine.Interface) Record {
	if d := deviceOf(rec.AdvertiseAddr.Addr(), ifs); d != "" {
		rec.AdvertiseDevice = d
	}
	if d := deviceOf(rec.DataAddr, ifs); d != "" {
		rec.DataDevice = d
	}
	return rec
}

// Moved returns the record with the current addresses of those interfaces if they no longer have the previous ones. It reports whether
// an address has changed. An address is kept while its interface has none.
func (rec Record) Moved(ifs []machine.Interface) (Record, bool) {
	out := rec
	advertise := follow(rec.AdvertiseAddr.Addr(), rec.AdvertiseDevice, ifs)
	out.AdvertiseAddr = netip.AddrPortFrom(advertise, rec.AdvertiseAddr.Port())
	out.DataAddr = follow(rec.DataAddr, rec.DataDevice, ifs)
	if host, port, err := net.SplitHostPort(rec.ListenAddr); err == nil && host == rec.AdvertiseAddr.Addr().String() {
		out.ListenAddr = net.JoinHostPort(advertise.String(), port)
	}
	return out, out.AdvertiseAddr != rec.AdvertiseAddr || out.DataAddr != rec.DataAddr
}

// follow returns addr or, if the machine no longer has it, an address of the same family on the same interface.
func follow(addr netip.Addr, device string, ifs []machine.Interface) netip.Addr {
	if device == "" || deviceOf(addr, ifs) != "" {
		return addr
	}
	for _, i := range ifs {
		at := slices.IndexFunc(i.Addrs, func(a netip.Addr) bool { return a.Is4() == addr.Is4() })
		if i.Name == device && at >= 0 {
			return i.Addrs[at]
		}
	}
	return addr
}

// deviceOf returns the name of the interface with an address, or "" if there is none.
func deviceOf(addr netip.Addr, ifs []machine.Interface) string {
	for _, i := range ifs {
		if slices.Contains(i.Addrs, addr) {
			return i.Name
		}
	}
	return ""
}
