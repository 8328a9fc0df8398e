package plan

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// maxTTL bounds label.DNSTTL. A longer TTL would outlive any deployment.
const maxTTL = 24 * time.Hour

// zoneBuilder collects names of a network's zone.
type zoneBuilder struct {
	names map[string]dns.Name
	nodes map[string]node
	// addrs and targets hold the members of names with long lists, which many services share.
	addrs   members[netip.Addr]
	targets members[dns.Target]
}

// service adds each name and alias of a service, with and without prefixes. All of them share the same
// lists, since there may be many aliases.
func (b *zoneBuilder) service(svc protocol.Service, tasks []protocol.Endpoint) {
	below := b.below(svc, tasks)
	for _, name := range append([]string{svc.Name}, svc.Aliases...) {
		if name == "" {
			continue
		}
		name = strings.ToLower(name)
		for _, s := range below {
			// With the alias example.com, a node called api would otherwise answer for api.example.com.
			if !s.is.Fallback || !strings.Contains(name, ".") {
				b.add(s.prefix+name, s.is)
			}
		}
	}
}

// subname is the answer for a service's name with a prefix, such as "tasks.".
type subname struct {
	prefix string
	is     dns.Name
}

// below returns the answers for a service's name with each of its prefixes.
func (b *zoneBuilder) below(svc protocol.Service, tasks []protocol.Endpoint) []subname {
	ttl := labelledTTL(svc.Labels)
	var serving, replicas, all []netip.Addr
	var up []protocol.Endpoint
	groups := map[string][]protocol.Endpoint{}
	for _, e := range tasks {
		host := strings.ToLower(b.nodes[e.NodeID].Hostname)
		if e.Slot != 0 {
			groups[strconv.Itoa(e.Slot)] = append(groups[strconv.Itoa(e.Slot)], e)
		}
		if _, err := strconv.Atoi(host); host != "" && host != "tasks" && host != "all" && err != nil {
			groups[host] = append(groups[host], e)
		}
		if b.nodes[e.NodeID].unavailable() || e.State == protocol.EndpointDraining {
			continue
		}
		all = append(all, e.Addrs...)
		if e.State == protocol.EndpointServing {
			serving = append(serving, e.Addrs...)
			if svc.LeadsTo(e.TaskID) {
				up = append(up, e)
			} else {
				replicas = append(replicas, e.Addrs...)
			}
		}
	}
	addrs := svc.VIPs
	if len(addrs) == 0 {
		addrs = slices.DeleteFunc(slices.Clone(serving), func(a netip.Addr) bool { return slices.Contains(replicas, a) })
	}
	out := []subname{
		{"", dns.Name{Addrs: addrs, TTL: ttl}}, {"tasks.", dns.Name{Addrs: serving, TTL: ttl}}, {"all.", dns.Name{Addrs: all, TTL: ttl}},
	}
	if svc.OnlyPrimary {
		out = append(out, subname{"replicas.", dns.Name{Addrs: replicas, TTL: ttl}})
	}
	for group, endpoints := range groups {
		_, notSlot := strconv.Atoi(group)
		// Nodes choose their hostnames. In db.backend, the service db on the network backend has precedence.
		out = append(out, subname{group + ".", dns.Name{Addrs: b.bestAddrs(endpoints), TTL: ttl, Fallback: notSlot != nil}})
	}
	byPort := map[uint16][]dns.Target{}
	for _, p := range servicePorts(svc) {
		if _, ok := byPort[p.port]; !ok {
			byPort[p.port] = targets(up, p.port)
		}
		out = append(out, subname{p.label + ".", dns.Name{Targets: byPort[p.port], TTL: ttl}})
	}
	return out
}

// add merges the answers of several services for a name, with the shortest TTL. An answer that is not a
// fallback replaces one that is: nodes choose their hostnames, and must not add a task to another service's name.
func (b *zoneBuilder) add(name string, more dns.Name) {
	e, known := b.names[name]
	if known && more.Fallback && !e.Fallback {
		return
	}
	if !known || e.Fallback && !more.Fallback {
		delete(b.addrs, name)
		delete(b.targets, name)
		b.names[name] = clipped(more) // other names may share its lists
		return
	}
	e.Addrs = b.addrs.join(name, e.Addrs, more.Addrs)
	e.Targets = b.targets.join(name, e.Targets, more.Targets)
	if more.TTL != 0 && (e.TTL == 0 || more.TTL < e.TTL) {
		e.TTL = more.TTL
	}
	b.names[name] = e
}

// clipped returns a name whose lists have no spare room, so that add copies them before it appends. A test checks that these two
// functions miss no kind of record.
func clipped(n dns.Name) dns.Name {
	n.Addrs, n.Targets = slices.Clip(n.Addrs), slices.Clip(n.Targets)
	return n
}

// members holds the elements of long lists as sets, by name, to find duplicates fast.
type members[T comparable] map[string]map[T]struct{}

// join appends those elements of more to a name's list that it does not have yet.
func (m *members[T]) join(name string, list, more []T) []T {
	const long = 64
	if len(list)+len(more) <= long {
		for _, v := range more {
			if !slices.Contains(list, v) {
				list = append(list, v)
			}
		}
		return list
	}
	if *m == nil {
		*m = members[T]{}
	}
	set := (*m)[name]
	if set == nil {
		set = make(map[T]struct{}, len(list)+len(more))
		for _, v := range list {
			set[v] = struct{}{}
		}
		(*m)[name] = set
	}
	for _, v := range more {
		if _, has := set[v]; !has {
			set[v] = struct{}{}
			list = append(list, v)
		}
	}
	return list
}

// bestAddrs returns the addresses of the endpoints in the best state. While a slot's task is replaced, the old
// and the new one share the slot's name.
func (b *zoneBuilder) bestAddrs(endpoints []protocol.Endpoint) []netip.Addr {
	for _, state := range []protocol.EndpointState{protocol.EndpointServing, protocol.EndpointStarting, protocol.EndpointDraining} {
		var out []netip.Addr
		for _, e := range endpoints {
			if e.State == state && !b.nodes[e.NodeID].unavailable() {
				out = append(out, e.Addrs...)
			}
		}
		if len(out) > 0 {
			return out
		}
	}
	return nil
}

// targets returns the SRV targets of endpoints.
func targets(endpoints []protocol.Endpoint, port uint16) []dns.Target {
	var out []dns.Target
	for _, e := range endpoints {
		out = append(out, dns.Target{Name: strings.ToLower(e.Name), Port: port})
	}
	return out
}

// servicePort is a port and one of its SRV names, such as "_http._tcp".
type servicePort struct {
	label string
	port  uint16
}

// servicePorts returns the ports that a service declares by publishing them or by label.Port, each by number
// and by name.
func servicePorts(svc protocol.Service) []servicePort {
	var out []servicePort
	add := func(name, proto string, port uint32) {
		if proto == "" {
			proto = "tcp"
		}
		if port == 0 || port > 65535 {
			return
		}
		for _, label := range []string{strconv.Itoa(int(port)), strings.ToLower(name)} {
			if label != "" {
				out = append(out, servicePort{"_" + label + "._" + strings.ToLower(proto), uint16(port)})
			}
		}
	}
	for _, p := range svc.Exposed {
		add(p.Name, string(p.Protocol), p.TargetPort)
	}
	for key, value := range svc.Labels {
		if name, ok := strings.CutPrefix(key, label.Port); ok {
			port, proto := label.ParsePort(value)
			add(name, proto, port)
		}
	}
	slices.SortFunc(out, func(a, b servicePort) int {
		return cmp.Or(strings.Compare(a.label, b.label), cmp.Compare(a.port, b.port))
	})
	return slices.Compact(out)
}

// labelledTTL returns the value of label.DNSTTL, or zero if it is missing or invalid.
func labelledTTL(labels map[string]string) time.Duration {
	value, ok := labels[label.DNSTTL]
	if !ok {
		return 0
	}
	ttl, valid := label.ParseTTL(value)
	switch {
	case !valid:
		return 0
	case ttl < time.Second:
		return dns.NotKept
	}
	return min(ttl, maxTTL)
}
