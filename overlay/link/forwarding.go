package link

import (
	"errors"
	"os"
	"path/filepath"
)

// Forwarding says whether the kernel forwards packets of one IP version, and who turned that on.
type Forwarding int

// The states.
const (
	ForwardingOff Forwarding = iota
	// ForwardingOwn means that PutForwarding turned it on, and that no other program has asked for it since.
	ForwardingOwn
	// ForwardingHost means that the administrator or another program turned it on.
	ForwardingHost
)

// ownForwarding is the value that PutForwarding writes. The kernel forwards with any value but zero. Other programs write 1, and old
// configurations 2, so the setting itself records who wants it, across restarts of meshd. The Docker Engine drops forwarded packets by
// default only if it does not find 1 there, so it protects the host as it would without meshd.
const ownForwarding = "3"

// Forwarding6 lets the node forward IPv6. There is no such setting per device before Linux 6.17.
const Forwarding6 = "net/ipv6/conf/all/forwarding"

func forwardingPath(v6 bool) string {
	if v6 {
		return Forwarding6
	}
	return "net/ipv4/ip_forward"
}

// ForwardingOf reads the setting of one IP version.
func ForwardingOf(v6 bool) (Forwarding, error) {
	switch value, err := Sysctl(forwardingPath(v6)); value {
	case "", "0":
		return ForwardingOff, err
	case ownForwarding:
		return ForwardingOwn, err
	default:
		return ForwardingHost, err
	}
}

// PutForwarding turns forwarding on, unless it is on.
func PutForwarding(v6 bool) error {
	if have, err := ForwardingOf(v6); err != nil || have != ForwardingOff {
		return err
	}
	if v6 {
		if err := keepAdvertisements(); err != nil {
			return err
		}
	}
	return PutSysctl(forwardingPath(v6), ownForwarding)
}

// DeleteForwarding turns forwarding off, unless another program has asked for it.
func DeleteForwarding(v6 bool) error {
	if have, err := ForwardingOf(v6); err != nil || have != ForwardingOwn {
		return err
	}
	return PutSysctl(forwardingPath(v6), "0")
}

// keepAdvertisements sets accept_ra to 2 where it is 1, also as the default for new devices. A node that forwards otherwise ignores
// router advertisements (kernel's ip-sysctl.rst), but may have its own address and default route from them.
func keepAdvertisements() error {
	devices, err := filepath.Glob("/proc/sys/net/ipv6/conf/*/accept_ra")
	if err != nil {
		return err
	}
	for _, file := range devices {
		path, err := filepath.Rel("/proc/sys", file)
		if err != nil {
			return err
		}
		have, err := Sysctl(path)
		if err != nil || have != "1" {
			continue // the device was removed, or ignores advertisements
		}
		if err := PutSysctl(path, "2"); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}
