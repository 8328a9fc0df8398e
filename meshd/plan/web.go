package plan

import (
	"cmp"
	"hash/fnv"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/policy"
)

// This file decides which tasks the node's HTTP proxy can reach, and how. Each task port gets a port forward: a port on the
// node's mesh network address that only local processes can use. This lets the proxy choose the task, and reach local and remote
// tasks in the same way.

// The port range for port forwards. It lies below the ephemeral ports (net.ipv4.ip_local_port_range) and below the ports that
// managers assign to services.
const (
	firstForward = 10000
	lastForward  = 29999
	maxForwards  = lastForward - firstForward + 1
)

// served is a service that is routed by host name, before port forwards are assigned to its tasks.
type served struct {
	service routing.Service
	routed  []uint16 // cached route.Ports of its labels, which takes milliseconds with many host names
	tasks   []servedTask
}

type servedTask struct {
	task  routing.Task
	addr  netip.Addr
	ports []uint16
}

// servedByHost returns the mesh network's services that are routed by host name. It omits endpoints that are still starting.
func servedByHost(in local, n protocol.Network, nodes map[string]node, routes *route.Memo) []served {
	defer routes.Done()
	var out []served
	at := map[string]int{}
	for _, s := range n.Services {
		if label.AsksHTTP(s.Labels) {
			at[s.ID] = len(out)
			out = append(out, served{routed: route.PortsOf(routes.Parse(s.ID, s.Labels)), service: webService(in, s)})
		}
	}
	if len(out) == 0 {
		return nil
	}
	services := map[string]protocol.Service{}
	for _, s := range n.Services {
		services[s.ID] = s
	}
	isAway := awayIn(n, nodes)
	for _, e := range n.Endpoints {
		i, ok := at[e.ServiceID]
		on, addr := nodes[e.NodeID], ipv4(e.Addrs)
		if !ok || !addr.IsValid() || e.State == protocol.EndpointStarting || on.lost(e) || !services[e.ServiceID].LeadsTo(e.TaskID) {
			continue
		}
		s := services[e.ServiceID]
		w, _ := weightsOf(s.Labels) // managers of another version may have accepted invalid labels
		t := servedTask{addr: addr, ports: httpPorts(out[i].routed, s.Ports, e.Exposed), task: routing.Task{
			ID: e.TaskID, Name: e.Name, Local: e.NodeID == in.Self, Port: DefaultPort(s.Ports, e.Exposed), Weight: w.on(on),
			Distant: distant(s.Labels, nodes[in.Self], on),
		}}
		if t.task.Port != 0 || !slices.Contains(out[i].routed, 0) { // or a route without a port would take the one that is left
			t.ports = slices.DeleteFunc(t.ports, func(port uint16) bool { return refusesProxy(s.Policy, port) })
		}
		t.task.Draining = e.State == protocol.EndpointDraining || isAway(e) || t.task.Weight == 0
		out[i].tasks = append(out[i].tasks, t)
	}
	return out
}

// refusesProxy reports whether a policy refuses the proxy, whichever address it calls from. Such a port gets no forward, so that requests
// fail at once instead of being retried.
func refusesProxy(p policy.Policy, port uint16) bool {
	if !p.From.Closed || p.From.NamesVisitors(policy.TCP, port) {
		return false
	}
	task := policy.End{Workload: &policy.Workload{Policy: p.WithRoutes([]uint16{port})}}
	return policy.Decide(policy.End{External: true, Node: true}, task, policy.TCP, port, nil).Verdict() == policy.Refused
}

// webService returns a service for the proxy, without its tasks.
func webService(in local, s protocol.Service) routing.Service {
	out := routing.Service{
		ID: s.ID, Name: s.Name, Stack: s.Labels[store.StackLabel], Labels: HTTPLabels(s.Labels), Created: s.Created, Held: s.Held,
	}
	out.Wait, out.Sleeping, out.OwnAuth, out.FullName = s.Wait, s.Sleeping, s.OwnAuth, s.FullName
	out.NoPrimary, out.KnownSettings = s.OnlyPrimary && s.Primary == "", s.KnownSettings
	for l, list := range out.Labels {
		if strings.HasSuffix(l, ".publish") {
			if out.Addresses == nil {
				out.Addresses = map[string][]netip.Addr{}
			}
			out.Addresses[strings.TrimSpace(list)] = selectAddrs(in, list)
		}
	}
	return out
}

// HTTPLabels returns the labels that define the routes of a service. label.Publish is the default of label.HTTPPublish.
func HTTPLabels(all map[string]string) map[string]string {
	out := maps.Clone(all)
	maps.DeleteFunc(out, func(l, _ string) bool { return !strings.HasPrefix(l, label.HTTP+".") })
	if _, own := all[label.HTTPPublish]; !own && all[label.Publish] != "" {
		out[label.HTTPPublish] = all[label.Publish]
	}
	return out
}

func ipv4(addrs []netip.Addr) netip.Addr {
	for _, a := range addrs {
		if a.Is4() {
			return a
		}
	}
	return netip.Addr{}
}

// httpPorts returns the task ports that routes forward to, without duplicates. routed is the result of route.Ports for the service.
func httpPorts(routed []uint16, published []swarm.PortConfig, exposed []uint16) []uint16 {
	out := slices.Clone(routed)
	if len(out) > 0 && out[0] == 0 { // a route specifies no port
		out = out[1:]
		if DefaultPort(published, exposed) != 0 {
			out = append(out, DefaultPort(published, exposed))
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// DefaultPort returns the port for routes that specify none, or zero if there is none. The candidates are the target ports of the
// service's published TCP ports or, failing that, the ports that the image exposes. Port 80 is preferred, then the lowest.
func DefaultPort(published []swarm.PortConfig, exposed []uint16) uint16 {
	var ports []uint16
	for _, p := range published {
		if protocolOf(p) == ipvs.TCP {
			ports = append(ports, uint16(cmp.Or(p.TargetPort, p.PublishedPort)))
		}
	}
	if len(ports) == 0 {
		ports = exposed
	}
	if len(ports) == 0 {
		return 0
	}
	if slices.Contains(ports, 80) {
		return 80
	}
	return slices.Min(ports)
}

// forwardKey identifies the port forward of a task's port.
func forwardKey(task string, port uint16) string { return task + "/" + strconv.Itoa(int(port)) }

// assignForwards assigns a port forward to each port of each task. It keeps the assignments in old, and reuses none of those
// ports for another task, because the proxy may not know yet that the previous task is gone. If the range is exhausted, the
// remaining tasks are omitted.
func assignForwards(all []served, old map[string]uint16) map[string]uint16 {
	taken := make(map[uint16]bool, len(old))
	for _, d := range old {
		taken[d] = true
	}
	out, full := map[string]uint16{}, false
	for _, s := range all {
		for _, t := range s.tasks {
			for _, p := range t.ports {
				k := forwardKey(t.task.ID, p)
				d, had := old[k]
				if !had && !full {
					d = freeForward(k, taken)
					full = d == 0
				}
				if d != 0 {
					taken[d], out[k] = true, d
				}
			}
		}
	}
	return out
}

// freeForward returns a free port, or zero if there is none. The search starts at a hash of the key, so a port that was just
// released is rarely reused soon.
func freeForward(key string, taken map[uint16]bool) uint16 {
	h := fnv.New32a()
	h.Write([]byte(key))
	start := h.Sum32() % maxForwards
	for i := range uint32(maxForwards) {
		if d := uint16(firstForward + (start+i)%maxForwards); !taken[d] {
			return d
		}
	}
	return 0
}

// assembleWeb returns the services for the node's proxy, and the load balancer entries that implement their port forwards.
func assembleWeb(
	all []served, forwards map[string]uint16, mesh uint32, own netip.Addr,
) (services []routing.Service, balanced []ipvs.Service) {
	for _, s := range all {
		out := s.service
		for _, t := range s.tasks {
			t.task.Forwards = map[uint16]netip.AddrPort{}
			for _, p := range t.ports {
				d, ok := forwards[forwardKey(t.task.ID, p)]
				if !ok {
					continue
				}
				t.task.Forwards[p] = netip.AddrPortFrom(own, d)
				balanced = append(balanced, ipvs.Service{
					Key: ipvs.Key{VNI: mesh, VIP: own, Port: d, Protocol: ipvs.TCP}, Name: s.service.Name,
					Backends: []ipvs.Backend{{Addr: t.addr, Port: p, Local: t.task.Local}},
				})
			}
			out.Tasks = append(out.Tasks, t.task)
		}
		services = append(services, out)
	}
	return services, balanced
}

// httpTargets returns the ports of this node's tasks that the proxies of other nodes reach. It includes tasks that are starting.
func httpTargets(in Input, n protocol.Network) []ipvs.Target {
	var out []ipvs.Target
	routed := map[string][]uint16{} // by service
	for _, t := range in.Tasks {
		if !label.AsksHTTP(t.Service.Labels) {
			continue
		}
		id := t.Task.ServiceID
		if _, known := routed[id]; !known {
			routed[id] = route.Ports(t.Service.Labels)
		}
		var published []swarm.PortConfig
		if t.Endpoint != nil {
			published = ingressPorts(t.Endpoint.Ports)
		}
		exposed := in.Exposed[t.Task.ID]
		if i := slices.IndexFunc(n.Endpoints, func(e protocol.Endpoint) bool { return e.TaskID == t.Task.ID }); exposed == nil && i >= 0 {
			exposed = n.Endpoints[i].Exposed // meshd was restarted
		}
		for _, a := range t.Task.NetworksAttachments {
			for _, addr := range a.Addresses {
				for _, p := range httpPorts(routed[id], published, exposed) {
					if a.Network.ID == n.ID {
						out = append(out, ipvs.Target{Addr: addr.Addr(), Port: p, Protocol: ipvs.TCP})
					}
				}
			}
		}
	}
	return out
}
