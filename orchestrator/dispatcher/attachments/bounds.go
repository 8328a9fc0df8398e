package attachments

import (
	"math"
	"net/netip"
	"slices"
	"strings"
	"unicode"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/admission/identity"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// LimitReport applies limitAttached to all containers of a report. If several have the same
// attachment, it keeps the first one.
func LimitReport(r protocol.AttachedReport) protocol.AttachedReport {
	seen := make(map[string]bool, len(r.Containers))
	containers := make([]protocol.Attached, 0, len(r.Containers))
	for _, c := range r.Containers {
		if c = limitAttached(c); !seen[c.TaskID] {
			seen[c.TaskID] = true
			containers = append(containers, c)
		}
	}
	r.Containers = containers
	return r
}

// limitAttached returns a reported container without duplicate networks, invalid ports and names
// that exceed the limits.
func limitAttached(c protocol.Attached) protocol.Attached {
	c.TaskID = protocol.Truncate(c.TaskID, protocol.MaxID)
	c.ContainerID, c.Name = identity.ValidContainerID(c.ContainerID), protocol.Truncate(cleanName(c.Name), protocol.MaxName)
	if c.Labels = label.OfPolicy(c.Labels); ruleSize(c.Labels) > protocol.MaxAttachedRules {
		c.Labels = withoutRules(c.Labels)
	}
	seen := make(map[string]bool, len(c.Networks))
	var networks []protocol.AttachedTo
	for _, n := range c.Networks {
		n.ID = protocol.Truncate(n.ID, protocol.MaxID) // it is in the reply if the network is rejected
		if !seen[n.ID] {
			seen[n.ID] = true
			n.Aliases = limitAliases(n.Aliases)
			n.Addrs = n.Addrs[:min(len(n.Addrs), 2)] // one of each family
			networks = append(networks, n)
		}
	}
	c.Networks = networks
	c.Ports = slices.DeleteFunc(slices.Clone(c.Ports), func(p swarm.PortConfig) bool {
		return p.Name != "" || len(p.Protocol) > len("sctp") || p.PublishMode != swarm.PortConfigPublishModeHost ||
			p.PublishedPort > math.MaxUint16 || p.TargetPort > math.MaxUint16
	})
	return c
}

// limitAliases returns the valid aliases up to the limit of their total size.
func limitAliases(aliases []string) []string {
	size := 0
	var out []string
	for _, a := range aliases {
		if size += len(a); size > protocol.MaxAliases || len(a) > protocol.MaxName {
			break
		}
		if a != "" && cleanName(a) == a {
			out = append(out, a)
		}
	}
	return out
}

// cleanName removes all characters that names of containers and hosts cannot contain. In JSON, some
// of them take six bytes.
func cleanName(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("-_.", r) {
			return r
		}
		return -1
	}, name)
}

// firstOfEachFamily returns the first IPv4 and the first IPv6 address.
func firstOfEachFamily(addrs []netip.Addr) []netip.Addr {
	var out []netip.Addr
	for _, a := range addrs {
		if !slices.ContainsFunc(out, func(o netip.Addr) bool { return o.Is4() == a.Is4() }) {
			out = append(out, a)
		}
	}
	return out
}

// wantedAddrs returns the requested addresses that still apply, given all that were requested with
// the newest first. These are the first ones of each family on each network of the attachment.
func wantedAddrs(v *store.View, on []swarm.NetworkAttachmentConfig, wanted []netip.Addr) []netip.Addr {
	var out []netip.Addr
	for _, c := range on {
		n := v.Network(c.Target)
		if n == nil {
			continue
		}
		var has4, has6 bool
		for _, a := range wanted {
			has := &has6
			if a.Is4() {
				has = &has4
			}
			if !*has && containsAddr(n, a) {
				*has = true
				out = append(out, a)
			}
		}
	}
	return out
}

// containsAddr reports whether an address is in a subnet of a network.
func containsAddr(n *store.Network, a netip.Addr) bool {
	return n.IPAMOptions != nil && slices.ContainsFunc(n.IPAMOptions.Configs, func(c swarm.IPAMConfig) bool { return c.Subnet.Contains(a) })
}
