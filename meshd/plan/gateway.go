package plan

import (
	"cmp"
	"hash/crc32"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/nft/vpnfilter"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/overlay/vpn"
	"github.com/meshd/meshd/overlay/wellknown"
	"github.com/meshd/meshd/overlay/wireguard"
)

// scope is what a stack has on a network, or without a stack all that is on it.
type scope struct{ stack, network string }

func scopesOf(d *protocol.Device, on *part) (out []scope) {
	for _, stack := range d.Stacks {
		if on.names.sizes[stack] > 0 && d.Reaches(stack, on.from.Name) {
			out = append(out, scope{stack, on.from.Name})
		}
	}
	if slices.Contains(d.Networks, on.from.Name) {
		out = append(out, scope{network: on.from.Name})
	}
	return out
}

func (s scope) zone() string { return "devices/" + s.stack + "/" + s.network }

// gateway builds the state of the node at which devices enter.
type gateway struct {
	devices
	out     *Output
	numbers map[scope]uint32
	// aliases has them by the address of their target. taken also has those of the last output, which clients may still call.
	aliases map[netip.Addr]netip.Addr
	taken   map[netip.Addr]bool
}

func addGateway(d devices, out *Output) {
	g := gateway{d, out, map[scope]uint32{}, map[netip.Addr]netip.Addr{}, map[netip.Addr]bool{}}
	for _, a := range d.Aliases {
		g.taken[a] = true
	}
	out.Gateway = vpn.State{Port: d.VPN.Port, Key: wireguard.Key(d.VPN.PrivateKey), Peers: map[netip.Addr]wireguard.Key{}}
	out.Gateway.Range, out.Gateway.Resolver, out.Aliases = d.VPN.Range, ResolverPort, map[string]netip.Addr{}
	out.DNS.Listen = append(out.DNS.Listen, netip.AddrPortFrom(d.VPN.Range.Node(), ResolverPort))
	out.DNS.Ours = append(out.DNS.Ours, d.VPN.Range.Prefix)
	sites, scopes := g.addSites(), map[string][]scope{}
	// A name leads to the network on which its task responds to datagrams.
	byPrecedence := func(a, b overlay.Network) int { return a.Precedence() - b.Precedence() }
	for _, n := range slices.SortedFunc(slices.Values(out.Overlay.Networks), byPrecedence) {
		subnets := slices.DeleteFunc(slices.Clone(n.Subnets), func(p netip.Prefix) bool { return p.Addr().Is6() })
		if d.on[n.ID] != nil && len(subnets) > 0 {
			out.Gateway.Networks = append(out.Gateway.Networks, vpn.Network{ID: n.ID, VNI: n.VNI, Subnets: subnets})
			for _, device := range d.on[n.ID] {
				for _, s := range scopesOf(device, d.parts[n.ID]) {
					g.numbers[s], scopes[device.ID] = cmp.Or(g.numbers[s], uint32(len(g.numbers)+1)), append(scopes[device.ID], s)
				}
			}
			g.addTargets(d.parts[n.ID].from)
			g.addZones(d.parts[n.ID])
		}
	}
	for _, device := range d.VPN.Devices {
		g.addClient(device, scopes[device.ID], sites[device.Addr])
	}
}

func (g gateway) addClient(d protocol.Device, scopes []scope, sites []string) {
	filtered := vpnfilter.Client{Addr: d.Addr, Inbound: d.Inbound, Web: len(sites) > 0}
	resolved := dns.Client{Zones: sites, Private: wellknown.DeviceDomain}
	for _, s := range scopes {
		filtered.Scopes, resolved.Zones = append(filtered.Scopes, g.numbers[s]), append(resolved.Zones, s.zone())
	}
	var key wireguard.Key
	copy(key[:], d.PublicKey)
	g.out.Gateway.Clients, g.out.Gateway.Peers[d.Addr], g.out.DNS.Clients[d.Addr] = append(g.out.Gateway.Clients, filtered), key, resolved
}

func (g gateway) addTargets(n protocol.Network) {
	add := func(name, stack string, addrs []netip.Addr) {
		t := vpnfilter.Target{Addr: ipv4(addrs), Scopes: [2]uint32{g.numbers[scope{stack, n.Name}], g.numbers[scope{network: n.Name}]}}
		if !t.Addr.IsValid() || t.Scopes == [2]uint32{} || g.aliases[t.Addr].IsValid() {
			return
		}
		if t.Alias = g.alias(name); t.Alias.IsValid() {
			g.aliases[t.Addr], g.out.Aliases[name], g.taken[t.Alias] = t.Alias, t.Alias, true
			g.out.Gateway.Targets = append(g.out.Gateway.Targets, t)
		}
	}
	stacks := map[string]string{}
	for _, s := range n.Services {
		stacks[s.ID] = s.Labels[store.StackLabel]
		add(n.Name+"/"+s.Name, stacks[s.ID], s.VIPs)
	}
	for _, e := range n.Endpoints {
		add(n.Name+"/"+e.TaskID, cmp.Or(e.Workload, &policy.Workload{Stack: stacks[e.ServiceID]}).Stack, e.Addrs)
	}
}

// alias returns the address for a target, or the zero value if none is left. It follows from the name, unless that one is taken. So it
// is nearly always the same after a new deploy, and on the next entry.
func (g gateway) alias(name string) netip.Addr {
	const count = wellknown.VPNSize - wellknown.FirstAlias
	if a := g.Aliases[name]; g.VPN.Range.Contains(a) && !g.out.Aliases[name].IsValid() {
		return a
	}
	for i := int(crc32.ChecksumIEEE([]byte(name)) % count); len(g.taken) < count; i++ {
		if a := g.VPN.Range.At(wellknown.FirstAlias + i%count); !g.taken[a] {
			return a
		}
	}
	return netip.Addr{}
}

// addZones adds the names of a network. Devices get only full ones, since a short one could hide a name of the internet.
func (g gateway) addZones(p *part) {
	add := func(s scope, from dns.Zone) {
		names, suffix := map[string]dns.Name{}, strings.ToLower("."+cmp.Or(s.stack, s.network))+wellknown.DeviceDomain
		g.out.DNS.Zones[s.zone()] = dns.Zone{Names: names}
		for name, is := range from.Names {
			if is.Targets != nil {
				continue
			}
			aliased := dns.Name{TTL: is.TTL}
			for _, a := range is.Addrs {
				if alias := g.aliases[a]; alias.IsValid() {
					aliased.Addrs = append(aliased.Addrs, alias)
				}
			}
			names[name+suffix] = aliased
		}
	}
	if s := (scope{network: p.from.Name}); g.numbers[s] != 0 {
		add(s, p.names.zone)
	}
	for stack := range p.names.sizes {
		if s := (scope{stack, p.from.Name}); stack != "" && g.numbers[s] != 0 {
			add(s, p.names.ofStack(stack, g.nodes))
		}
	}
}

// addSites leads the host names of private sites to the proxy, and tells it who may use which service. It returns the zones by device.
func (g gateway) addSites() map[netip.Addr][]string {
	zones := map[netip.Addr][]string{}
	if !slices.ContainsFunc(g.out.Web, isPrivate) {
		return zones
	}
	for _, address := range slices.Concat(g.HTTP, g.HTTPS) {
		if port := WildcardPort(address); port != 0 {
			g.out.Gateway.Web = append(g.out.Gateway.Web, port)
		}
	}
	for i, s := range g.out.Web {
		g.out.Web[i].Devices = g.usersOf(s)
		if !isPrivate(s) {
			continue
		}
		zone := dns.Zone{Names: map[string]dns.Name{}}
		routes, _ := route.Parse(s.Labels) // invalid ones are not served
		for _, r := range slices.DeleteFunc(routes, func(r route.Route) bool { return !publish.ToDevices(r.Publish) }) {
			for _, host := range slices.Concat(r.Hosts, r.Redirects) {
				zone.Names[host] = dns.Name{Addrs: []netip.Addr{g.VPN.Range.Node()}}
			}
		}
		g.out.DNS.Zones["site/"+s.ID] = zone
		for _, a := range g.out.Web[i].Devices {
			zones[a] = append(zones[a], "site/"+s.ID)
		}
	}
	return zones
}

// WildcardPort returns the port of a listener on all addresses of the node, and zero for any other.
func WildcardPort(address string) uint16 {
	host, text, _ := net.SplitHostPort(address)
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil || host != "" && !net.ParseIP(host).IsUnspecified() {
		return 0
	}
	return uint16(port)
}

func isPrivate(s routing.Service) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(s.Addresses)), publish.ToDevices)
}

// usersOf returns the addresses of the devices that reach a service.
func (g gateway) usersOf(s routing.Service) (out []netip.Addr) {
	var networks []string
	for id := range g.on {
		if p := g.parts[id]; p.names.shares[s.ID] != nil {
			networks = append(networks, p.from.Name)
		}
	}
	for _, d := range g.VPN.Devices {
		if slices.Contains(d.Stacks, s.Stack) || slices.ContainsFunc(networks, func(name string) bool { return d.Reaches(s.Stack, name) }) {
			out = append(out, d.Addr)
		}
	}
	return out
}
