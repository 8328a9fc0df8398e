package dataplane

import (
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/meshd/meshd/overlay/link"
)

// endsConnections reports whether all connections of an address end at sockets of the calling thread's network namespace.
//
// gVisor takes the address for its own stack. Kata passes frames on to a tap device. A router, a VPN and an engine in the container
// forward packets.
func endsConnections(container netip.Addr) bool {
	return hasAddress(container) && hasOnlyVeths() && !hasForwarded()
}

func hasAddress(container netip.Addr) bool {
	addrs, _ := link.Addrs() // an address that an error hides counts as absent
	return slices.ContainsFunc(addrs, func(a link.Addr) bool { return a.Prefix.Addr() == container })
}

// hasOnlyVeths reports whether every active Ethernet device leads to another namespace.
//
// It avoids net.Interfaces, which would store the container's devices in the process's cache of IPv6 zones.
func hasOnlyVeths() bool {
	kernel, err := link.OpenWithoutFrames()
	if err != nil {
		return false
	}
	defer kernel.Close()
	devices, err := kernel.Devices()
	for _, d := range devices {
		if d.Up && d.Ethernet && d.NetNsID < 0 {
			return false
		}
	}
	return err == nil
}

// hasForwarded reports whether the namespace may have forwarded a packet. The sysctl does not tell, because containers inherit it.
func hasForwarded() bool {
	v4, err := os.ReadFile("/proc/thread-self/net/snmp")
	if err != nil || forwardedIPv4(string(v4)) != "0" {
		return true
	}
	v6, err := os.ReadFile("/proc/thread-self/net/snmp6")
	return !errors.Is(err, fs.ErrNotExist) && forwardedIPv6(string(v6)) != "0"
}

// forwardedIPv4 finds the counter in a file that starts with a line of names and a line of values.
func forwardedIPv4(snmp string) string {
	first, rest, _ := strings.Cut(snmp, "\n")
	second, _, _ := strings.Cut(rest, "\n")
	values := strings.Fields(second)
	if i := slices.Index(strings.Fields(first), "ForwDatagrams"); i >= 0 && i < len(values) {
		return values[i]
	}
	return ""
}

// forwardedIPv6 finds the counter in a file with a name and a value on each line.
func forwardedIPv6(snmp string) string {
	_, rest, _ := strings.Cut(snmp, "Ip6OutForwDatagrams")
	value, _, _ := strings.Cut(rest, "\n")
	return strings.TrimSpace(value)
}
