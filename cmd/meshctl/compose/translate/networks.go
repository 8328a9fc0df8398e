package translate

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/orchestrator/label"
)

// networkModes turns network_mode into networks.
func (p *project) networkModes() {
	p.each(func(s *service) {
		mode, n := s.NetworkMode, types.NetworkConfig{Name: s.NetworkMode, External: true}
		switch {
		case mode == "bridge" || mode == "default": // the engine's own bridge ends at the node
			mode, n = "bridge", types.NetworkConfig{Name: p.Name + "_mode-bridge"}
		case strings.Contains(mode, ":"):
			s.refuse("network_mode", "tasks cannot share the network of %q: connect to it by its name, or run both programs in one container", mode)
		case (mode == "host" || mode == "none") && len(s.Ports) > 0:
			s.note("ports", "has no effect with network_mode: %s, as in Compose", mode)
			s.Ports = nil
		}
		if mode != "" {
			add(&p.Networks, "mode-"+mode, n)
			add(&s.Networks, "mode-"+mode, nil)
		}
		for key, on := range s.Networks {
			s.Networks[key] = cmp.Or(on, &types.ServiceNetworkConfig{})
		}
		s.NetworkMode, s.Expose = "", nil // all ports are open within a network
	})
}

// aliases adds the DNS names that a container has in Compose.
func (p *project) aliases() {
	p.each(func(s *service) {
		for key := range s.Networks {
			p.alias(s.Name, key, s.ContainerName)
			p.alias(s.Name, key, s.Hostname)
		}
		s.ContainerName = ""
		for _, other := range p.written {
			if name := stacks.ServiceName(p.Name, s.Name); other.Name < s.Name && stacks.ServiceName(p.Name, other.Name) == name {
				p.refuse("services."+s.Name, "it would have the same name in the cluster as %s, which is %s: rename one", other.Name, name)
			}
		}
	})
	p.each(func(s *service) {
		for i, link := range s.Links {
			s.link(fmt.Sprint("links.", i), link)
		}
		for i, link := range s.ExternalLinks {
			if name, alias, _ := strings.Cut(link, ":"); alias != "" && alias != name {
				s.refuse(fmt.Sprint("external_links.", i), "a project cannot name what is outside of it: give %q the alias %q on a shared network", name, alias)
			}
		}
		s.Links, s.ExternalLinks = nil, nil
	})
}

func (p *project) alias(service, network, name string) {
	on := p.Services[service].Networks[network]
	named := !slices.Contains([]string{"host", "none", "bridge"}, p.Networks[network].Name)
	if named && on != nil && name != "" && name != service && !strings.Contains(name, "{{") && !slices.Contains(on.Aliases, name) {
		on.Aliases = append(on.Aliases, name)
	}
}

// link gives the target of a link its alias. The whole network sees it, so it must not be the name of another service.
func (s *service) link(key, link string) {
	target, alias, _ := strings.Cut(link, ":")
	if d, found := s.DependsOn[target]; found {
		d.Restart = false // compose-go has added it, but the address of a service does not change
		s.DependsOn[target] = d
	}
	for _, network := range sorted(s.Networks) {
		for _, other := range sorted(s.p.Services) {
			if on := s.p.Services[other].Networks[network]; on != nil && other != target && (other == alias || slices.Contains(on.Aliases, alias)) {
				s.refuse(key, "%q is also a name of %s, and names apply to the whole network %s: use another alias", alias, other, network)
			}
		}
		s.p.alias(target, network, alias)
	}
}

// networks turns bridges into networks of the cluster.
func (p *project) networks() {
	for _, key := range sorted(p.Networks) {
		n := p.Networks[key]
		if p.known.Shared[n.Name].Shared {
			p.borrow(key)
			continue
		}
		n.Name = withoutDots(n.Name)
		if p.Networks[key] = n; bool(n.External) || n.Driver == "overlay" {
			continue
		}
		if n.Driver != "" && n.Driver != "bridge" {
			p.refuse("networks."+key+".driver", "%q needs settings for each node: create the network with --scope swarm, and mark it as external", n.Driver)
		}
		n.Driver, n.Attachable = "", true
		for _, option := range sorted(n.DriverOpts) {
			if name, found := strings.CutPrefix(option, label.BridgeOption); found {
				p.bridgeOption("networks."+key+".driver_opts", name, n.DriverOpts[option])
				delete(n.DriverOpts, option)
			}
		}
		for _, pool := range n.Ipam.Config {
			if subnet, err := netip.ParsePrefix(pool.Subnet); err == nil && pool.IPRange == "" {
				pool.IPRange = freeRange(subnet.Masked(), p.fixedAddresses(key))
			}
		}
		p.Networks[key] = n
	}
}

// withoutDots returns the name of a network in the cluster, where it is a part of DNS names.
func withoutDots(name string) string { return strings.ReplaceAll(name, ".", "--") }

func (p *project) bridgeOption(path, name, value string) {
	if advice := label.UnmetRestriction(name, value); advice != "" {
		p.refuse(path, "%s is not supported: %s", name, advice)
	} else {
		p.note(path, "%s has no effect, because the network is no bridge", label.BridgeOption+name)
	}
}

func (p *project) fixedAddresses(network string) (all []netip.Addr) {
	for _, s := range p.AllServices() {
		if on := s.Networks[network]; on != nil {
			v4, _ := netip.ParseAddr(on.Ipv4Address) // no subnet contains an invalid address
			v6, _ := netip.ParseAddr(on.Ipv6Address)
			all = append(all, v4, v6)
		}
	}
	return all
}

// freeRange returns the largest part of a subnet without fixed addresses, so that services that are created earlier do not take them. It
// returns "" if there is no need, or no part with 16 addresses.
func freeRange(subnet netip.Prefix, fixed []netip.Addr) string {
	if !slices.ContainsFunc(fixed, subnet.Contains) {
		return ""
	}
	for queue := []netip.Prefix{subnet}; queue[0].Addr().BitLen()-queue[0].Bits() >= 4; queue = queue[1:] {
		part, bits := queue[0], queue[0].Bits()
		if !slices.ContainsFunc(fixed, part.Contains) {
			return part.String()
		}
		bytes := part.Addr().AsSlice()
		bytes[bits/8] |= 0x80 >> (bits % 8)
		upper, _ := netip.AddrFromSlice(bytes)
		queue = append(queue, netip.PrefixFrom(upper, bits+1), netip.PrefixFrom(part.Addr(), bits+1))
	}
	return ""
}

// addresses turns fixed addresses into virtual IPs.
func (s *service) addresses() {
	var all []string
	for _, key := range sorted(s.Networks) {
		on := s.Networks[key]
		for address := range strings.FieldsSeq(on.Ipv4Address + " " + on.Ipv6Address) {
			all = append(all, s.p.Networks[key].Name+"="+address)
			s.note("networks."+key, "%s is the virtual IP of the service: others reach it there, but its task listens on and connects from another address", address)
		}
		on.Ipv4Address, on.Ipv6Address = "", ""
	}
	extend(&s.deploy().Labels, label.VIP, all)
}

// extend adds items to a label that has a list.
func extend(labels *types.Labels, key string, items []string) {
	if len(items) > 0 {
		*labels = labels.Add(key, strings.TrimPrefix((*labels)[key]+","+strings.Join(items, ","), ","))
	}
}

// traefik explains labels for Traefik. Unless the project has its own Traefik, the service gets them too, where the cluster looks for them.
func (s *service) traefik() {
	keys := traefikKeys(s.ServiceConfig)
	if len(keys) == 0 {
		return
	}
	const networkKey = "traefik.docker.network"
	if name := s.Labels[networkKey]; name != "" && !s.p.known.Shared[name].Shared {
		s.Labels[networkKey] = withoutDots(name)
	}
	if s.borrows() || slices.ContainsFunc(slices.Collect(maps.Values(s.p.AllServices())), isTraefik) {
		return
	}
	for _, key := range keys {
		add(&s.deploy().Labels, key, s.Labels[key])
	}
	s.note("labels", "the labels for Traefik need a Traefik in the cluster, or `meshctl swarm update --traefik-labels on`")
}

func isTraefik(s types.ServiceConfig) bool {
	return strings.HasPrefix(path.Base(s.Image)+":", "traefik:")
}

// traefikKeys returns the labels by which a service asks Traefik for requests.
func traefikKeys(s types.ServiceConfig) []string {
	return slices.DeleteFunc(sorted(s.Labels), func(key string) bool {
		return !strings.HasPrefix(key, "traefik.") || s.Labels["traefik.enable"] == "false"
	})
}
