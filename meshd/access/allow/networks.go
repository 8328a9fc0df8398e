package allow

import (
	"cmp"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access/owner"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

const networkOptions = protocol.OptionMTU + " " + protocol.OptionMulticast + " " + store.OptionEncrypted + " " + store.OptionIPv4

func subnets(o *swarm.IPAMOptions) []swarm.IPAMConfig { return cmp.Or(o, &swarm.IPAMOptions{}).Configs }

func (c *check) network(n *store.Network) {
	c.fields(reflect.ValueOf(n.Spec))
	c.labels(label.OnNetwork, n.Spec.Labels, nil)
	d := cmp.Or(n.Spec.DriverConfiguration, &swarm.Driver{})
	c.oneOf("Driver", d.Name, store.DriverOverlay)
	for option := range d.Options {
		c.oneOf("Options", option, networkOptions)
	}
	if c.v.Cluster().EncryptsAll() && !n.Encrypted() {
		c.forAdmins("Options: turning %s off", store.OptionEncrypted)
	}
	c.oneOf("IPAM.Driver", cmp.Or(n.Spec.IPAMOptions, &swarm.IPAMOptions{}).Driver.Name, "default")
	for _, s := range subnets(n.Spec.IPAMOptions) { // no other network can have these addresses
		if a := s.Subnet.Addr(); !a.IsPrivate() || s.Subnet.Bits() < 16 || a.Is6() && s.Subnet.Bits() < 48 {
			c.forAdmins("IPAM: subnet %s, which is public or larger than /16 (/48 for IPv6),", s.Subnet)
		}
	}
}

func (c *check) attachment(a swarm.NetworkAttachmentConfig) {
	for option := range a.DriverOpts {
		c.oneOf("Networks: DriverOpts", option, netopt.InterfaceName+" "+netopt.Sysctls)
	}
	switch n := c.v.Network(a.Target); {
	case a.Target == network.NetworkNone, slices.Contains(c.granted.Networks, a.Target):
	case n == nil:
		c.forAdmins("Networks: %.80q", a.Target)
	case !c.owns(n) || n.NodeLocal():
		c.ungranted("Networks", "network", n.Spec.Name)
	}
}

// virtualIPs admits addresses on the stack's own networks. Elsewhere, clients may know an address as that of another service.
func (c *check) virtualIPs(list string) {
	for entry := range strings.SplitSeq(list, ",") {
		addr, _ := netip.ParseAddr(strings.TrimSpace(entry[strings.LastIndex(entry, "=")+1:])) // no subnet has an invalid one
		if !slices.ContainsFunc(c.service.Spec.TaskTemplate.Networks, func(a swarm.NetworkAttachmentConfig) bool {
			n := c.v.Network(a.Target)
			return n != nil && c.owns(n) && slices.ContainsFunc(slices.Concat(subnets(n.IPAMOptions), subnets(n.Spec.IPAMOptions)),
				func(s swarm.IPAMConfig) bool { return s.Subnet.Contains(addr) })
		}) {
			c.forAdmins("label %s: %.80q, which is on no network of the stack,", label.VIP, entry)
		}
	}
}

// namesOn returns the patterns of the DNS names that a version of a service has on a network, or nil if it is not on it.
func namesOn(id string, s *store.Service, spec *swarm.ServiceSpec) (out []string) {
	for _, a := range spec.TaskTemplate.Networks {
		if a.Target != id {
			continue
		}
		for _, name := range append([]string{spec.Name, patternOf(containerOf(&spec.TaskTemplate).Hostname, s)}, a.Aliases...) {
			if name != "" {
				out = append(out, strings.ToLower(name))
			}
		}
	}
	return out
}

// names checks new aliases and host names on networks with other stacks. A name with a dot could be that of a server outside, and one
// with an underscore the full name of a service that does not exist yet.
func (c *check) names(s *swarm.ServiceSpec) {
	for _, a := range s.TaskTemplate.Networks {
		n, had := c.v.Network(a.Target), namesOn(a.Target, c.service, c.before)
		added := slices.DeleteFunc(namesOn(a.Target, c.service, s), func(name string) bool { return slices.Contains(had, name) })
		if n == nil || len(added) == 0 {
			continue
		}
		var taken []string
		if c.owns(n) || slices.Contains(c.granted.Networks, n.ID) { // the names on other networks are not for the user to try
			taken = c.namesOfOthers(n)
		}
		if c.owns(n) && len(taken) == 0 {
			continue
		}
		for _, name := range added {
			own := strings.EqualFold(name, s.Name) || covers(c.granted.Hosts, name) || !strings.ContainsAny(name, "._") ||
				owner.CheckPrefix(c.v, c.stack, name) == nil || strings.EqualFold(name, c.stack+"-"+strings.TrimPrefix(s.Name, c.stack+"_")+"-1")
			free := plainPattern.MatchString(name) && !slices.ContainsFunc(taken, func(o string) bool { return o != "*" && meet(o, name) })
			if host, err := ParseHost(name); !own && free && err == nil && host == name {
				c.ungranted("Aliases or Hostname", "host", name)
			} else if !own || !free {
				c.refuse("Aliases or Hostname: %.80q could take the connections of others on the shared network %s: "+
					"give the service or its alias another name, without dots and underscores, or ask an admin to deploy it once", name, n.Spec.Name)
			}
		}
	}
}

// containerName refuses a new name of a project's containers that those of another stack have. DNS and "docker exec" use it, and
// shop-prod-db-1 may be of shop or of shop-prod.
func (c *check) containerName(s *swarm.ServiceSpec) {
	stem := func(spec *swarm.ServiceSpec) string {
		if of := spec.TaskTemplate.ContainerSpec; label.InProject(of) {
			return strings.ToLower(strings.TrimRight(label.ContainerNameOf(of.Labels, spec.Labels[store.StackLabel], 1), "0123456789"))
		}
		return ""
	}
	name := stem(s)
	if name == "" || name == stem(c.before) {
		return
	}
	if slices.ContainsFunc(c.v.Services(), func(o *store.Service) bool { return !c.owns(o) && stem(&o.Spec) == name }) {
		c.refuse("its containers would have the names of another stack's: give the service another name, or a container_name")
	}
}

// namesOfOthers returns the names that others have on a network, and on the other networks of their stacks. Their tasks search all of these.
func (c *check) namesOfOthers(n *store.Network) (out []string) {
	all, searched := c.v.Services(), map[[2]string]bool{}
	for _, s := range all {
		if namesOn(n.ID, s, &s.Spec) != nil && s.ID != c.service.ID && !c.owns(s) {
			for _, a := range s.Spec.TaskTemplate.Networks {
				searched[[2]string{s.Stack(), a.Target}] = true
			}
		}
	}
	for _, s := range all {
		for _, a := range s.Spec.TaskTemplate.Networks {
			if len(searched) > 0 && searched[[2]string{s.Stack(), a.Target}] {
				out = append(out, namesOn(a.Target, s, &s.Spec)...)
			}
		}
	}
	for t := range c.v.EachTaskOnNetwork(n.ID) {
		if t.Attached() && !c.owns(n) {
			out = append(out, namesOn(n.ID, c.service, &swarm.ServiceSpec{Annotations: t.Annotations, TaskTemplate: t.Spec})...)
		}
	}
	return out
}
