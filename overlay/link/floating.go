package link

import (
	"fmt"
	"math"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// floatingMetric marks floating addresses ("mesh"). They have no prefix route, so it has no other effect. IFA_PROTO would need Linux 5.18.
const floatingMetric = 0x6d657368

// Loopback is the index of lo in every namespace.
const Loopback = 1

// Forever is the lifetime of an address that does not expire.
const Forever = math.MaxUint32 * time.Second

// Addr is an address of a device.
type Addr struct {
	Ifindex int
	// Prefix has the address and the length of its subnet.
	Prefix netip.Prefix
	// Floating says that PutFloating has added it.
	Floating bool
	// Tentative IPv6 addresses are not usable yet.
	Tentative bool
}

// Addrs lists the addresses of all devices, in the kernel's order. The library does not decode their metrics. If changes
// interrupt every attempt, it returns the last result with an error.
func Addrs() ([]Addr, error) {
	messages, err := dump(func() ([][]byte, error) {
		req := nl.NewNetlinkRequest(unix.RTM_GETADDR, unix.NLM_F_DUMP)
		req.AddData(nl.NewIfAddrmsg(unix.AF_UNSPEC))
		return req.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWADDR)
	})
	if err != nil {
		err = fmt.Errorf("list addresses: %w", err)
	}
	var out []Addr
	for _, m := range messages {
		msg, attrs := nl.DeserializeIfAddrmsg(m), m[unix.SizeofIfAddrmsg:]
		a := addr(attribute(attrs, unix.IFA_LOCAL))
		if !a.IsValid() {
			a = addr(attribute(attrs, unix.IFA_ADDRESS))
		}
		out = append(out, Addr{
			Ifindex: int(msg.Index), Prefix: netip.PrefixFrom(a, int(msg.Prefixlen)),
			Floating:  number(attribute(attrs, unix.IFA_RT_PRIORITY), 0) == floatingMetric,
			Tentative: msg.Flags&unix.IFA_F_TENTATIVE != 0,
		})
	}
	return out, err
}

// PutFloating adds a floating address to a device, or renews it. The kernel removes it after the lifetime, which may be Forever.
//
// The kernel must not choose it as a source. So it has no subnet, is deprecated for IPv6, and has the scope host on lo, where IPv4 looks
// first for devices without an address.
func PutFloating(ifindex int, a netip.Addr, lifetime time.Duration) error {
	flags := uint32(unix.IFA_F_NOPREFIXROUTE)
	if a.Is6() {
		flags |= unix.IFA_F_NODAD
	}
	times := nl.IfaCacheInfo{IfaCacheinfo: unix.IfaCacheinfo{Valid: uint32(lifetime / time.Second)}}
	req := addrRequest(unix.RTM_NEWADDR, unix.NLM_F_CREATE|unix.NLM_F_REPLACE, ifindex, a)
	req.AddData(nl.NewRtAttr(unix.IFA_FLAGS, nl.Uint32Attr(flags)))
	req.AddData(nl.NewRtAttr(unix.IFA_RT_PRIORITY, nl.Uint32Attr(floatingMetric)))
	req.AddData(nl.NewRtAttr(unix.IFA_CACHEINFO, times.Serialize()))
	if _, err := req.Execute(unix.NETLINK_ROUTE, 0); err != nil {
		return fmt.Errorf("add address %s: %w", a, err)
	}
	return nil
}

// DeleteFloating removes a floating address from a device. A missing address is no error.
func DeleteFloating(ifindex int, a netip.Addr) error {
	if _, err := addrRequest(unix.RTM_DELADDR, 0, ifindex, a).Execute(unix.NETLINK_ROUTE, 0); err != nil && !missing(err) {
		return fmt.Errorf("delete address %s: %w", a, err)
	}
	return nil
}

func addrRequest(kind, flags, ifindex int, a netip.Addr) *nl.NetlinkRequest {
	msg := nl.NewIfAddrmsg(nl.GetIPFamily(a.AsSlice()))
	msg.Index, msg.Prefixlen = uint32(ifindex), uint8(a.BitLen())
	if ifindex == Loopback {
		msg.Scope = unix.RT_SCOPE_HOST
	}
	req := nl.NewNetlinkRequest(kind, flags|unix.NLM_F_ACK)
	req.AddData(msg)
	req.AddData(nl.NewRtAttr(unix.IFA_LOCAL, a.AsSlice()))
	req.AddData(nl.NewRtAttr(unix.IFA_ADDRESS, a.AsSlice()))
	return req
}

// MainRoute is a route of the main table.
type MainRoute struct {
	To      netip.Prefix
	Ifindex int
	// Gateway is unset if the destination is on the link.
	Gateway netip.Addr
}

// MainRoutes lists the unicast routes of the main table that are not ours. Of those with the same destination, the preferred one comes first.
func (c *Netlink) MainRoutes() ([]MainRoute, error) {
	routes, err := dump(func() ([]netlink.Route, error) { return c.h.RouteList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, fmt.Errorf("list routes: %w", err)
	}
	var out []MainRoute
	for _, r := range routes {
		if r.Type != unix.RTN_UNICAST || r.Protocol == routeProtocol {
			continue
		}
		if r.LinkIndex > 0 {
			out = append(out, MainRoute{prefix(r.Dst), r.LinkIndex, addr(r.Gw)})
		}
		for _, hop := range r.MultiPath {
			out = append(out, MainRoute{prefix(r.Dst), hop.LinkIndex, addr(hop.Gw)})
		}
	}
	return out, nil
}

// HasCarrier reports whether a device is up and connected. Unlike netlink, it does not wait while other devices change.
func HasCarrier(name string) (bool, error) {
	req, err := unix.NewIfreq(name)
	if err != nil {
		return false, err
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return false, err
	}
	defer unix.Close(fd)
	if err := unix.IoctlIfreq(fd, unix.SIOCGIFFLAGS, req); err != nil && !missing(err) {
		return false, err
	}
	return req.Uint16()&unix.IFF_RUNNING != 0, nil
}
