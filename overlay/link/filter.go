package link

import (
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Position and name prefix of our clsact filters.
const (
	filterHandle   = 0x6d
	filterPriority = 0x6d
	filterPrefix   = "mesh-"
)

// Side says whether a filter sees the packets that a device receives or those that it sends.
type Side uint32

// The sides of a device.
const (
	Ingress Side = netlink.HANDLE_MIN_INGRESS
	Egress  Side = netlink.HANDLE_MIN_EGRESS
)

// PutFilter attaches a tc program to a side of the device, or replaces the one that PutFilter attached before.
// The device keeps a reference to the program.
func (c *Netlink) PutFilter(ifindex int, side Side, name string, fd int) error {
	qdisc := &netlink.Clsact{QdiscAttrs: netlink.QdiscAttrs{
		LinkIndex: ifindex, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT,
	}}
	if err := c.h.QdiscAdd(qdisc); err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("clsact on device %d: %w", ifindex, err)
	}
	f := filter(ifindex, side)
	f.Fd, f.Name, f.DirectAction = fd, filterPrefix+name, true
	if err := c.h.FilterReplace(f); err != nil {
		return fmt.Errorf("filter on device %d: %w", ifindex, err)
	}
	return nil
}

// DeleteFilter detaches our program. The qdisc stays, since other programs may use it.
func (c *Netlink) DeleteFilter(ifindex int, side Side) error {
	if err := c.h.FilterDel(filter(ifindex, side)); err != nil && !missing(err) && !errors.Is(err, unix.EINVAL) {
		return fmt.Errorf("delete filter on device %d: %w", ifindex, err)
	}
	return nil
}

// Filter returns the name and the program ID of our filter on a side of a device, or "" if there is none.
func (c *Netlink) Filter(ifindex int, side Side) (name string, id uint32, err error) {
	dev := &netlink.Dummy{LinkAttrs: netlink.LinkAttrs{Index: ifindex}}
	filters, err := dump(func() ([]netlink.Filter, error) { return c.h.FilterList(dev, uint32(side)) })
	if err != nil {
		if missing(err) || errors.Is(err, unix.EINVAL) {
			return "", 0, nil // no such device, or no clsact on it
		}
		return "", 0, fmt.Errorf("filters of device %d: %w", ifindex, err)
	}
	for _, f := range filters {
		if b, ok := f.(*netlink.BpfFilter); ok && b.Priority == filterPriority && len(b.Name) > len(filterPrefix) {
			return b.Name[len(filterPrefix):], uint32(b.Id), nil
		}
	}
	return "", 0, nil
}

func filter(ifindex int, side Side) *netlink.BpfFilter {
	return &netlink.BpfFilter{FilterAttrs: netlink.FilterAttrs{
		LinkIndex: ifindex, Parent: uint32(side), Handle: filterHandle,
		Protocol: unix.ETH_P_ALL, Priority: filterPriority,
	}}
}
