package link

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Usual position and name prefix of our filters.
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

// A device has either the qdisc clsact, or the older one named ingress, which traffic shapers add. That one has only filters for received
// packets, and the kernel uses them for requests about either side.
var (
	// ErrNoEgress means that the device has an ingress qdisc, so that no program can be attached to its egress.
	ErrNoEgress = errors.New("its ingress qdisc takes no filter for sent packets: replace that qdisc by clsact")
	// ErrNotFirst means that the program is attached, but behind a filter with the priority 1, which may keep packets from it.
	ErrNotFirst = errors.New("a filter of its ingress qdisc has the priority 1: give that filter a higher number")
)

// PutFilter attaches a tc program to a side of the device, or replaces the one that PutFilter attached before.
// The device keeps a reference to the program. On an ingress qdisc it comes first, since shapers pass no packet to later filters.
func (c *Netlink) PutFilter(ifindex int, side Side, name string, fd int) error {
	err := c.addClsact(ifindex)
	ingressOnly := false
	if errors.Is(err, unix.EEXIST) {
		ingressOnly, err = c.hasIngressQdisc(ifindex)
	}
	if err != nil {
		return fmt.Errorf("clsact on device %d: %w", ifindex, err)
	}
	f := filter(ifindex, side, filterPriority)
	f.Fd, f.Name, f.DirectAction = fd, filterPrefix+name, true
	switch {
	case !ingressOnly:
		err = c.h.FilterReplace(f)
	case side == Egress:
		err = ErrNoEgress
	default:
		err = c.putFirst(f)
	}
	if err != nil {
		return fmt.Errorf("filter on device %d: %w", ifindex, err)
	}
	return nil
}

// putFirst attaches f before the filters of other programs, and removes our filters with another priority.
func (c *Netlink) putFirst(f *netlink.BpfFilter) error {
	ours, first, err := c.filters(f.LinkIndex, Ingress)
	if err != nil {
		return err
	}
	if first > 1 {
		f.Priority = min(f.Priority, first-1)
	}
	if err := c.h.FilterReplace(f); err != nil {
		return err
	}
	for _, old := range ours {
		if old.Priority == f.Priority {
			continue
		}
		if err := c.h.FilterDel(filter(f.LinkIndex, Ingress, old.Priority)); err != nil {
			return err
		}
	}
	if first == 1 {
		return ErrNotFirst
	}
	return nil
}

// DeleteFilter detaches our program with this name. The qdisc stays, since other programs may use it.
func (c *Netlink) DeleteFilter(ifindex int, side Side, name string) error {
	ours, _, err := c.filters(ifindex, side)
	for _, f := range ours {
		if err == nil && f.Name == filterPrefix+name {
			err = c.h.FilterDel(filter(ifindex, side, f.Priority))
		}
	}
	if err != nil && !missing(err) && !errors.Is(err, unix.EINVAL) {
		return fmt.Errorf("delete filter on device %d: %w", ifindex, err)
	}
	return nil
}

// Filter returns the name and the program ID of our filter on a side of a device, or "" if there is none. The ID is zero if PutFilter
// would move the filter. With an ingress qdisc, both sides have the same filter.
func (c *Netlink) Filter(ifindex int, side Side) (name string, id uint32, err error) {
	ours, first, err := c.filters(ifindex, side)
	if err != nil || len(ours) == 0 {
		return "", 0, err
	}
	f, misplaced := ours[0], false
	if first > 1 && first < f.Priority {
		misplaced, err = c.hasIngressQdisc(ifindex)
	}
	if !misplaced {
		id = uint32(f.Id)
	}
	return strings.TrimPrefix(f.Name, filterPrefix), id, err
}

// filters returns our filters on a side of a device, and the priority of the first other one, or zero if there is none.
func (c *Netlink) filters(ifindex int, side Side) (ours []*netlink.BpfFilter, first uint16, err error) {
	dev := &netlink.Dummy{LinkAttrs: netlink.LinkAttrs{Index: ifindex}}
	all, err := dump(func() ([]netlink.Filter, error) { return c.h.FilterList(dev, uint32(side)) })
	if missing(err) || errors.Is(err, unix.EINVAL) {
		return nil, 0, nil // no such device, or no qdisc on it
	}
	if err != nil {
		return nil, 0, fmt.Errorf("filters of device %d: %w", ifindex, err)
	}
	for _, f := range all {
		if b, ok := f.(*netlink.BpfFilter); ok && b.Handle == filterHandle && strings.HasPrefix(b.Name, filterPrefix) {
			ours = append(ours, b)
		} else if priority := f.Attrs().Priority; first == 0 || priority < first {
			first = priority
		}
	}
	return ours, first, nil
}

func (c *Netlink) hasIngressQdisc(ifindex int) (bool, error) {
	dev := &netlink.Dummy{LinkAttrs: netlink.LinkAttrs{Index: ifindex}}
	qdiscs, err := dump(func() ([]netlink.Qdisc, error) { return c.h.QdiscList(dev) })
	return slices.ContainsFunc(qdiscs, func(q netlink.Qdisc) bool { return q.Type() == "ingress" }), err
}

func (c *Netlink) addClsact(ifindex int) error {
	return c.h.QdiscAdd(&netlink.Clsact{QdiscAttrs: netlink.QdiscAttrs{
		LinkIndex: ifindex, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT,
	}})
}

func filter(ifindex int, side Side, priority uint16) *netlink.BpfFilter {
	return &netlink.BpfFilter{FilterAttrs: netlink.FilterAttrs{
		LinkIndex: ifindex, Parent: uint32(side), Handle: filterHandle,
		Protocol: unix.ETH_P_ALL, Priority: priority,
	}}
}
