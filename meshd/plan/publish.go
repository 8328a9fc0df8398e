package plan

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// This file decides which addresses and ports lead to which tasks. ipvs leads the connections there; see ipvs/ebpf/bpf/published.h.

// Interface is a network interface of the node with its addresses. The loopback interface may be missing.
type Interface struct {
	Name  string
	Addrs []netip.Addr
}

// loopback returns the address that stands for connections from the node's own processes, whatever loopback address
// they use.
func loopback() netip.Addr { return netip.AddrFrom4([4]byte{127, 0, 0, 1}) }

// maxSelectors bounds the list in a service's label, since each node evaluates it for each published port.
const maxSelectors = 32

// CheckAddresses returns an error if list is not a comma-separated list of interfaces, addresses and prefixes.
func CheckAddresses(list string) error {
	_, err := publish.Parse(list)
	return err
}

// CheckPublish returns an error if a label that selects the addresses of published ports is invalid, or names a port
// that the service does not publish.
func CheckPublish(labels map[string]string, ports []swarm.PortConfig) error {
	for _, l := range slices.Sorted(maps.Keys(labels)) {
		number, one := strings.CutPrefix(l, label.Publish+".")
		if !one && l != label.Publish {
			continue
		}
		if err := CheckAddresses(labels[l]); err != nil {
			return fmt.Errorf("label %s=%s: %w", l, labels[l], err)
		}
		if one && !slices.ContainsFunc(ports, func(p swarm.PortConfig) bool { return strconv.Itoa(int(p.PublishedPort)) == number }) {
			return fmt.Errorf("label %s: the service does not publish port %s by that number", l, number)
		}
	}
	return nil
}

// CheckPublishCount returns an error if one of these labels has too many interfaces and addresses.
func CheckPublishCount(key, list string) error {
	if n := strings.Count(list, ",") + 1; n > maxSelectors && (key == label.Publish || strings.HasPrefix(key, label.Publish+".")) {
		return fmt.Errorf("label %s: there are %d interfaces and addresses, at most %d are allowed", key, n, maxSelectors)
	}
	return nil
}

// publishAddrs returns the addresses of the node that a port listens on. everywhere is true if it listens on all of them.
// Invalid labels, which a manager of another version may have accepted, select nothing: a port must not be open on an address that
// was not requested.
func publishAddrs(in local, labels map[string]string, port uint32) (addrs []netip.Addr, everywhere bool) {
	list, given := publish.List(labels, port)
	if !given {
		list = in.PublishOn
	}
	if list == "" && !given {
		return nil, true
	}
	addrs = selectAddrs(in, list)
	if in.PublishOn != "" && strings.HasSuffix(list, ","+publish.WithinDefault) {
		allowed := selectAddrs(in, in.PublishOn)
		addrs = slices.DeleteFunc(addrs, func(a netip.Addr) bool { return !slices.Contains(allowed, a) })
	}
	return addrs, false
}

// selectAddrs returns the addresses of the node that a list selects.
func selectAddrs(in local, list string) (addrs []netip.Addr) {
	selectors, _ := publish.Parse(list)
	for _, i := range in.Interfaces {
		for _, a := range i.Addrs {
			if slices.ContainsFunc(selectors, func(s publish.Selector) bool { return s.Selects(i.Name, a) }) {
				addrs = append(addrs, a)
			}
		}
	}
	if slices.ContainsFunc(selectors, publish.Selector.Loopback) {
		addrs = append(addrs, loopback(), netip.IPv6Loopback())
	}
	return addrs
}

func protocolOf(p swarm.PortConfig) ipvs.Protocol { return ipvs.Protocol(publish.Protocol(p)) }

// publishedTargets returns the ports of this node's tasks that published ports lead to. It includes ports that this node
// publishes on none of its own addresses, and starting tasks: other nodes may learn first that a task serves.
func publishedTargets(n protocol.Network, self string) []ipvs.Target {
	out := []ipvs.Target{}
	own := map[string][]netip.Addr{} // by service
	for _, e := range n.Endpoints {
		if e.NodeID == self {
			own[e.ServiceID] = append(own[e.ServiceID], e.Addrs...)
		}
	}
	for _, s := range n.Services {
		if len(own[s.ID]) == 0 {
			continue
		}
		for _, p := range ingressPorts(s.Ports) {
			for _, a := range own[s.ID] {
				if port := uint16(cmp.Or(p.TargetPort, p.PublishedPort)); p.PublishedPort != 0 {
					out = append(out, ipvs.Target{Addr: a, Port: port, Protocol: protocolOf(p)})
				}
			}
		}
	}
	return out
}

// nodeAddrs returns the addresses of all interfaces.
func nodeAddrs(interfaces []Interface) []netip.Addr {
	var out []netip.Addr
	for _, i := range interfaces {
		out = append(out, i.Addrs...)
	}
	return out
}

// published returns the services for one published port of svc: one for IPv4, and one for IPv6 if a backend has an
// IPv6 address or clients wait for one. If the labels select addresses of the node, there is one service for each address.
func published(in local, svc ipvs.Service, p swarm.PortConfig, labels map[string]string) []ipvs.Service {
	if p.PublishedPort == 0 {
		return nil
	}
	svc.Port, svc.Protocol = uint16(p.PublishedPort), protocolOf(p)
	svc.Hold = svc.Hold && svc.Protocol == ipvs.TCP
	four, six := svc, svc
	four.Backends, six.Backends, six.VIP = nil, nil, netip.IPv6Unspecified()
	for _, b := range svc.Backends {
		b.Port = uint16(p.TargetPort)
		if b.Addr.Is4() {
			four.Backends = append(four.Backends, b)
		} else {
			six.Backends = append(six.Backends, b)
		}
	}
	addrs, everywhere := publishAddrs(in, labels, p.PublishedPort)
	if everywhere {
		addrs = []netip.Addr{four.VIP, six.VIP}
	}
	var out []ipvs.Service
	for _, a := range addrs {
		s := four
		if a.Is6() {
			s = six
		}
		s.VIP = a
		if !a.Is6() || len(s.Backends) > 0 || s.Hold {
			out = append(out, s)
		}
	}
	return out
}

// hostModeServices returns a service for each port that a task of this node publishes in mode host. The port is open on
// this node only, and its backends are tasks of this node.
func hostModeServices(in Input, n protocol.Network, nodes map[string]node) []ipvs.Service {
	endpoints := map[string]protocol.Endpoint{}
	for _, e := range n.Endpoints {
		endpoints[e.TaskID] = e
	}
	var out []ipvs.Service
	at, primaries := map[ipvs.Key]int{}, primaryTasks(n)
	for _, t := range in.Tasks {
		e, ok := endpoints[t.Task.ID]
		if !ok || t.Endpoint == nil || t.HasGateway { // the engine publishes ports of tasks that have their default route there
			continue
		}
		alone := protocol.Network{Services: []protocol.Service{{ID: e.ServiceID, Labels: t.Service.Labels}}, Endpoints: []protocol.Endpoint{e}}
		own := backendsByService(alone, nodes, e.NodeID)[e.ServiceID]
		if primaries.excludes(e) {
			own = nil
		}
		for _, p := range hostPorts(t.Endpoint.Ports) {
			for _, s := range published(in.local(), ipvs.Service{Key: ipvs.Key{VNI: n.VNI}, Name: t.ServiceName, Backends: own}, p, t.Service.Labels) {
				if i, ok := at[s.Key]; ok { // the previous task is still draining
					out[i].Backends = append(out[i].Backends, s.Backends...)
					continue
				}
				at[s.Key] = len(out)
				out = append(out, s)
			}
		}
	}
	return out
}

func ingressPorts(ports []swarm.PortConfig) []swarm.PortConfig {
	return slices.DeleteFunc(slices.Clone(ports), func(p swarm.PortConfig) bool { return p.PublishMode == swarm.PortConfigPublishModeHost })
}

func hostPorts(ports []swarm.PortConfig) []swarm.PortConfig {
	return slices.DeleteFunc(slices.Clone(ports), func(p swarm.PortConfig) bool { return p.PublishMode != swarm.PortConfigPublishModeHost })
}
