package link

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// Silence disables ARP and neighbour discovery on both ends of a container's interface. All frames that the
// container sends then have its own MAC address as their destination, which the node's end gets as well.
//
// The kernel's neighbour tables have one limit for all network namespaces. After Silence, the container's entries are in the state NUD_NOARP,
// which the kernel evicts when it needs the space. So a container that contacts many addresses cannot block other containers. The node's end
// must ignore ARP because containers can still send it, and the kernel would add each sender.
func (c *Netlink) Silence(id string, mac [6]byte) error {
	host, err := c.h.LinkByName(HostName(id))
	if missing(err) {
		return nil
	}
	if err == nil {
		err = c.atPeer(id, host.Attrs(), func(h *netlink.Handle, peer netlink.Link) error { return h.LinkSetARPOff(peer) })
	}
	if err == nil || errors.Is(err, ErrRefused) { // containers with CAP_NET_ADMIN can enable ARP again anyway
		err = silenceHost(host.Attrs().Index, mac)
	}
	if err = ignoreMissing(err); err != nil {
		return fmt.Errorf("disable ARP on %s: %w", HostName(id), err)
	}
	return nil
}

// silenceHost changes both in one call. Each change removes the neighbours of the device, and the node must not ask a running container for
// its MAC address in between.
func silenceHost(ifindex int, mac [6]byte) error {
	request := nl.NewNetlinkRequest(unix.RTM_NEWLINK, unix.NLM_F_ACK)
	host := nl.NewIfInfomsg(unix.AF_UNSPEC)
	host.Index, host.Flags, host.Change = int32(ifindex), unix.IFF_NOARP, unix.IFF_NOARP
	request.AddData(host)
	request.AddData(nl.NewRtAttr(unix.IFLA_ADDRESS, mac[:]))
	_, err := request.Execute(unix.NETLINK_ROUTE, 0)
	return err
}

// atPeer calls change for the container's end of an interface, in whichever namespace it is. It returns ErrRefused if that fails.
func (c *Netlink) atPeer(id string, host *netlink.LinkAttrs, change func(*netlink.Handle, netlink.Link) error) error {
	if host.NetNsID < 0 { // the container's end is still in this namespace
		peer, err := c.h.LinkByName(PeerName(id))
		return changed(peer, err, c.h, change)
	}
	ns, err := c.namespaceOf(host.NetNsID)
	if err != nil || !ns.IsOpen() {
		return err
	}
	defer ns.Close()
	inside, err := netlink.NewHandleAt(ns, unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer inside.Close()
	peer, err := inside.LinkByIndex(host.ParentIndex)
	return changed(peer, err, inside, change)
}

// changed calls change unless the lookup of the interface failed, and wraps either error in ErrRefused. A missing interface is no error, since
// the container may have deleted it.
func changed(peer netlink.Link, err error, h *netlink.Handle, change func(*netlink.Handle, netlink.Link) error) error {
	if err == nil {
		err = change(h, peer)
	}
	if err = ignoreMissing(err); err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	return nil
}

// namespaceOf opens the network namespace with this number (rtnetlink's nsid). It returns a closed handle if
// no process is in it.
func (c *Netlink) namespaceOf(nsid int) (netns.NsHandle, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if path, known := c.members[nsid]; known {
		if ns, err := netns.GetFromPath(path); err == nil {
			if got, err := c.h.GetNetNsIdByFd(int(ns)); err == nil && got == nsid {
				return ns, nil
			}
			_ = ns.Close() // the process has ended, and its ID belongs to another one
		}
	}
	return c.findNamespaces(nsid)
}

// findNamespaces scans all processes, and caches one for each namespace. A scan takes milliseconds per hundred processes, and a
// new MTU is set in all containers of the node at once. It returns the namespace with the given number. c.mu is held.
func (c *Netlink) findNamespaces(nsid int) (netns.NsHandle, error) {
	processes, err := filepath.Glob("/proc/[0-9]*/ns/net")
	if err != nil {
		return netns.None(), err
	}
	found, seen := netns.None(), map[string]bool{}
	c.members = map[int]string{}
	for _, path := range processes {
		inode, err := os.Readlink(path)
		if err != nil || seen[inode] {
			continue // the process has ended
		}
		ns, err := netns.GetFromPath(path)
		if err != nil {
			if _, gone := os.Readlink(path); gone != nil {
				continue // the error for a process that is just ending varies
			}
			if found.IsOpen() {
				return found, nil
			}
			return netns.None(), err
		}
		seen[inode] = true
		got, err := c.h.GetNetNsIdByFd(int(ns))
		if err == nil && got >= 0 {
			c.members[got] = path
		}
		if err == nil && got == nsid && !found.IsOpen() {
			found = ns
			continue
		}
		_ = ns.Close()
	}
	return found, nil
}

// Namespace opens the network namespace with this number. It returns nil if no process is in it. The file's name is a path to it.
func (c *Netlink) Namespace(nsid int) (*os.File, error) {
	ns, err := c.namespaceOf(nsid)
	if err != nil || !ns.IsOpen() {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return os.NewFile(uintptr(ns), c.members[nsid]), nil
}

func ignoreMissing(err error) error {
	if missing(err) {
		return nil
	}
	return err
}
