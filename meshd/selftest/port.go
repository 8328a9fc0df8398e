package selftest

import (
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"strconv"

	"github.com/meshd/meshd/ipvs"
)

// trialPorts returns the ranges from which a trial picks its TCP port, as the first port and the one after the last. The first range is
// below the ports that managers assign and below the kernel's ephemeral ports. The others are for clusters that publish all of it.
func trialPorts() [][2]int { return [][2]int{{20_000, 30_000}, {1024, 20_000}, {30_000, 1 << 16}} }

// trialPort returns a TCP port that is free in the swarm and on this machine.
func trialPort(s ipvs.State) (uint16, error) {
	published := map[int]bool{}
	for _, svc := range s.Services {
		if svc.Protocol == ipvs.TCP {
			published[int(svc.Port)] = true
		}
	}
	for _, ports := range trialPorts() {
		for _, i := range rand.Perm(ports[1] - ports[0]) {
			port := ports[0] + i
			if published[port] {
				continue
			}
			if l, err := net.Listen("tcp", ":"+strconv.Itoa(port)); err == nil {
				return uint16(port), l.Close()
			}
		}
	}
	return 0, errors.New("no TCP port is free on this machine")
}

// publishedAt returns the addresses that a TCP port is published on. It is empty if the port is published on all addresses.
func publishedAt(s ipvs.State, port uint16) (out []netip.Addr) {
	for _, svc := range s.Services {
		specific := svc.VIP.IsValid() && !svc.VIP.IsLoopback() && !svc.VIP.IsUnspecified()
		if svc.Protocol == ipvs.TCP && svc.Port == port && svc.VNI == s.MeshVNI && specific {
			out = append(out, svc.VIP)
		}
	}
	return out
}
