package link

import (
	"errors"
	"fmt"
	"maps"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// listingLasts is the age at which a listing is repeated, since the kernel does not report all changes of devices that are down.
const listingLasts = 5 * time.Second

// follower keeps a listing of the devices up to date. The kernel queues a notification before the change returns, so the listing
// has every change that preceded the call.
type follower struct {
	mu       sync.Mutex
	socket   int
	buffer   []byte
	devices  map[int]Device
	listedAt time.Time
}

// FollowDevices makes Devices read only the veth pairs that have changed. Each start of a container calls it several times.
func (c *Netlink) FollowDevices() error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE)
	if err != nil {
		return fmt.Errorf("follow devices: %w", err)
	}
	if err := unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: unix.RTMGRP_LINK}); err != nil {
		return errors.Join(fmt.Errorf("follow devices: %w", err), unix.Close(fd))
	}
	c.follower = &follower{socket: fd, buffer: make([]byte, 16<<10)}
	return nil
}

// Devices returns all devices of the namespace, by index.
func (c *Netlink) Devices() (map[int]Device, error) {
	f := c.follower
	if f == nil {
		return listDevices()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	changed, complete := f.changedVeths()
	if complete && time.Since(f.listedAt) < listingLasts && c.reread(f.devices, changed) == nil {
		return maps.Clone(f.devices), nil
	}
	f.listedAt = time.Time{}
	devices, err := listDevices()
	if err == nil {
		f.devices, f.listedAt = devices, time.Now()
	}
	return maps.Clone(devices), err
}

// changedVeths takes all notifications, and returns the indexes that they concern. complete reports that nothing else has changed.
func (f *follower) changedVeths() (changed map[int]bool, complete bool) {
	changed, complete = map[int]bool{}, true
	for {
		n, err := unix.Read(f.socket, f.buffer)
		if errors.Is(err, unix.ENOBUFS) { // some were lost
			complete = false
			continue
		}
		if err != nil {
			return changed, complete && errors.Is(err, unix.EAGAIN)
		}
		messages, err := syscall.ParseNetlinkMessage(f.buffer[:n])
		complete = complete && err == nil
		for _, m := range messages {
			d, isVeth := readVeth(m.Data)
			if !isVeth {
				complete = false
				continue
			}
			changed[d.Index] = true
			// The node's end gets no notification when the other one enters or leaves a container.
			if peer := int(number(attribute(m.Data[unix.SizeofIfInfomsg:], unix.IFLA_LINK), 0)); f.devices[peer].IsHost() {
				changed[peer] = true
			}
		}
	}
}

func (c *Netlink) reread(devices map[int]Device, indexes map[int]bool) error {
	for index := range indexes {
		l, err := c.h.LinkByIndex(index)
		switch {
		case missing(err):
			delete(devices, index)
		case err != nil:
			return err
		default:
			devices[index] = deviceOf(l, false)
		}
	}
	return nil
}
