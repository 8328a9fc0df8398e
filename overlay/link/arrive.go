package link

import (
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// arrivePriority is that of the filter of PutArrive. A priority has filters of one kind, so it differs from filterPriority.
const arrivePriority = filterPriority + 1

func arriveFilter(ifindex int) *netlink.U32 {
	return &netlink.U32{FilterAttrs: netlink.FilterAttrs{
		LinkIndex: ifindex, Parent: uint32(Ingress), Protocol: unix.ETH_P_ALL, Priority: arrivePriority,
	}}
}

// PutArrive makes the kernel accept every frame from a device as addressed to it. It fails if the kernel lacks cls_u32 or act_skbedit.
func (c *Netlink) PutArrive(ifindex int) error {
	if err := c.addClsact(ifindex); err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("clsact on device %d: %w", ifindex, err)
	}
	toHost, f := netlink.NewSkbEditAction(), arriveFilter(ifindex) // without a selector it matches all
	toHost.PType = new(uint16(unix.PACKET_HOST))
	f.Actions = []netlink.Action{toHost}
	if err := c.h.FilterAdd(f); err != nil {
		return fmt.Errorf("filter that accepts frames on device %d: %w", ifindex, err)
	}
	return nil
}

// DeleteArrive removes that filter from the tunnel device, if it has one.
func (c *Netlink) DeleteArrive() error {
	ifindex, err := c.ArriveOf()
	if ifindex == 0 {
		return err
	}
	return c.h.FilterDel(arriveFilter(ifindex))
}

// ArriveOf returns the index of the tunnel device if it has that filter, or else zero.
func (c *Netlink) ArriveOf() (int, error) {
	dev, err := c.h.LinkByName(VXLANName)
	var all []netlink.Filter
	if err == nil {
		all, err = dump(func() ([]netlink.Filter, error) { return c.h.FilterList(dev, uint32(Ingress)) })
	}
	if err != nil && !missing(err) && !errors.Is(err, unix.EINVAL) {
		return 0, fmt.Errorf("filters of %s: %w", VXLANName, err)
	}
	if !slices.ContainsFunc(all, func(f netlink.Filter) bool { return f.Attrs().Priority == arrivePriority }) {
		return 0, nil
	}
	return dev.Attrs().Index, nil
}
