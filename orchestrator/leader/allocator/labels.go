package allocator

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// fixedVIP is a virtual address that a service requests. The network may be empty, because
// subnets do not overlap and the address identifies it.
type fixedVIP struct {
	network string
	addr    netip.Addr
}

// CheckLabels validates the address labels of a service, as far as that is possible with
// its spec alone.
func CheckLabels(s *swarm.ServiceSpec) error {
	vips, err := parseVIPs(s.Labels)
	if err != nil {
		return err
	}
	if len(vips) > 0 && s.EndpointSpec != nil && s.EndpointSpec.Mode == swarm.ResolutionModeDNSRR {
		return fmt.Errorf("label %s: a service in endpoint mode dnsrr has no virtual IP", label.VIP)
	}
	stable, err := StableIP(s.Labels)
	if err != nil {
		return err
	}
	for _, u := range []*swarm.UpdateConfig{s.UpdateConfig, s.RollbackConfig} {
		if stable && u != nil && u.Order == swarm.UpdateOrderStartFirst {
			return fmt.Errorf("label %s: with update order start-first, two tasks would need the address of their slot at the same time; use stop-first", label.StableIP)
		}
	}
	return nil
}

// StableIP reports whether the labels of a service ask for a stable address for each slot. It returns an error if the value is invalid.
func StableIP(labels map[string]string) (bool, error) {
	v, ok := labels[label.StableIP]
	if !ok {
		return false, nil
	}
	on, err := label.ParseSwitch(v)
	if err != nil {
		return false, fmt.Errorf("label %s=%s: must be true or false", label.StableIP, v)
	}
	return on, nil
}

func parseVIPs(labels map[string]string) ([]fixedVIP, error) {
	value, ok := labels[label.VIP]
	if !ok {
		return nil, nil
	}
	if n := strings.Count(value, ",") + 1; n > 2*limits.ServiceNetworks { // one address for each IP version of each network
		return nil, fmt.Errorf("label %s: there are %d addresses, at most %d are allowed", label.VIP, n, 2*limits.ServiceNetworks)
	}
	var out []fixedVIP
	for item := range strings.SplitSeq(value, ",") {
		name, text, named := strings.Cut(strings.TrimSpace(item), "=")
		if !named {
			name, text = "", name
		}
		addr, err := netip.ParseAddr(text)
		if err != nil || addr.Zone() != "" || named && name == "" {
			return nil, fmt.Errorf("label %s=%s: %q must be an address or network=address", label.VIP, value, item)
		}
		f := fixedVIP{name, addr.Unmap()}
		if slices.ContainsFunc(out, func(o fixedVIP) bool { return o.addr == f.addr }) {
			return nil, fmt.Errorf("label %s=%s: duplicate address %s", label.VIP, value, f.addr)
		}
		out = append(out, f)
	}
	return out, nil
}

// assignVIPs returns the virtual addresses that a service requests, by the ID of their
// network. It returns an error if an address cannot be used.
func assignVIPs(v clusterState, labels map[string]string, networks []*store.Network) (map[string][]netip.Addr, error) {
	vips, err := parseVIPs(labels)
	if err != nil {
		return nil, err
	}
	out := map[string][]netip.Addr{}
	for _, f := range vips {
		n, err := networkOf(v, f, networks)
		if err == nil {
			err = checkUsable(n, f.addr)
		}
		if err != nil {
			return nil, fmt.Errorf("label %s: %w", label.VIP, err)
		}
		if slices.ContainsFunc(out[n.ID], func(a netip.Addr) bool { return a.Is4() == f.addr.Is4() }) {
			return nil, fmt.Errorf("label %s: %s is the second address of the same IP version on network %s, but a service can only have one", label.VIP, f.addr, n.Spec.Name)
		}
		out[n.ID] = append(out[n.ID], f.addr)
	}
	return out, nil
}

func networkOf(v clusterState, f fixedVIP, networks []*store.Network) (*store.Network, error) {
	if f.network == "" {
		for _, n := range networks {
			if inSubnets(n, f.addr) {
				return n, nil
			}
		}
		return nil, fmt.Errorf("%s is not an address of any network of the service (%s)", f.addr, describeNetworks(networks...))
	}
	n := v.Network(f.network)
	if n == nil {
		n = v.NetworkByName(f.network)
	}
	switch {
	case n == nil || !slices.Contains(networks, n):
		return nil, fmt.Errorf("the service is not on a network %s", f.network)
	case !inSubnets(n, f.addr):
		return nil, fmt.Errorf("%s is not an address of network %s", f.addr, describeNetworks(n))
	}
	return n, nil
}

func inSubnets(n *store.Network, a netip.Addr) bool {
	return n.IPAMOptions != nil &&
		slices.ContainsFunc(n.IPAMOptions.Configs, func(c swarm.IPAMConfig) bool { return c.Subnet.Contains(a) })
}

// describeNetworks lists networks with their subnets.
func describeNetworks(networks ...*store.Network) string {
	var out []string
	for _, n := range networks {
		words := []string{n.Spec.Name}
		if n.IPAMOptions != nil {
			for _, c := range n.IPAMOptions.Configs {
				words = append(words, c.Subnet.String())
			}
		}
		out = append(out, strings.Join(words, " "))
	}
	if len(out) == 0 {
		return "it has none"
	}
	return strings.Join(out, ", ")
}

// checkUsable returns an error if no service may have the address.
func checkUsable(n *store.Network, a netip.Addr) error {
	for _, c := range n.IPAMOptions.Configs {
		if c.Gateway == a {
			return fmt.Errorf("%s is the gateway of network %s", a, n.Spec.Name)
		}
		if c.Subnet.Contains(a) && (a == c.Subnet.Addr() || a.Is4() && !c.Subnet.Contains(a.Next())) {
			return fmt.Errorf("%s is the first or the last address of subnet %s, which no host may have", a, c.Subnet)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(n.Aux)) {
		if n.Aux[name] == a {
			return fmt.Errorf("%s is auxiliary address %q of network %s", a, name, n.Spec.Name)
		}
	}
	return nil
}

// CheckVIPs returns an error if a virtual address that a service requests is not available.
// id is the ID of the service, or empty for a new one.
func CheckVIPs(v *store.View, id string, s *swarm.ServiceSpec) error {
	if s.Labels[label.VIP] == "" {
		return nil
	}
	used, err := resolve(v, s.TaskTemplate.Networks)
	if err != nil {
		return err
	}
	wanted, err := assignVIPs(v, s.Labels, used.overlays)
	if err != nil {
		return err
	}
	for network, addrs := range wanted {
		for _, a := range addrs {
			if owner := cmp.Or(ownerOf(v, id, reservation{network, a}), secondOwner(v, id, s, a)); owner != "" {
				return fmt.Errorf("label %s: %s of network %s is in use by %s", label.VIP, a, v.Network(network).Spec.Name, owner)
			}
		}
	}
	return nil
}

// ownerOf returns the name of the owner of an address, or of a service that requests it. It
// ignores the service with the given ID.
func ownerOf(v *store.View, id string, c reservation) string {
	for _, o := range v.Services() {
		if o.ID == id {
			continue
		}
		has, _ := reservationsOfService(o)
		asked, _ := parseVIPs(o.Spec.Labels)
		if slices.Contains(has, c) || slices.ContainsFunc(asked, func(f fixedVIP) bool { return f.addr == c.addr }) {
			return "service " + o.Spec.Name
		}
	}
	for _, t := range v.TasksOnNetwork(c.network) {
		if !tasklife.Ended(t) && slices.Contains(reservationsOfTask(t), c) {
			return nameOf(v, t.ID)
		}
	}
	return ""
}

// nameOf returns the name of an owner for messages.
func nameOf(v clusterState, id string) string {
	if s := v.Service(id); s != nil {
		return "service " + s.Spec.Name
	}
	id = strings.TrimPrefix(id, attachmentPrefix)
	t := v.Task(id)
	if t == nil {
		return "task " + id
	}
	if t.Attached() {
		return fmt.Sprintf("container %s (%s)", t.Name, id)
	}
	name := t.ServiceID
	if s := v.Service(t.ServiceID); s != nil {
		name = s.Spec.Name
	}
	if t.Slot > 0 {
		name += "." + strconv.Itoa(t.Slot)
	}
	return fmt.Sprintf("task %s (%s)", name, t.ID)
}
