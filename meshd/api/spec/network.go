package spec

import (
	"cmp"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/lint"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// ipVersions returns the IP versions of a new network. By default, IPv4 is enabled and IPv6 is disabled.
func ipVersions(r network.CreateRequest) (v4, v6 bool) {
	on, err := strconv.ParseBool(r.Options[store.OptionIPv4])
	v4 = err != nil || on
	if r.EnableIPv4 != nil {
		v4 = *r.EnableIPv4
	}
	return v4, r.EnableIPv6 != nil && *r.EnableIPv6
}

// validateNetworkNameAndSize checks the name of a network, the size of its labels and options, and that no label restricts in vain.
func validateNetworkNameAndSize(r network.CreateRequest) error {
	if Predefined[r.Name] {
		return fault.New(http.StatusForbidden, "%s is a pre-defined network and cannot be created", r.Name)
	}
	if err := validateName(r.Name); err != nil {
		return err
	}
	if err := validateNetworkSizes(r); err != nil {
		return err
	}
	return lint.CheckRestrictions(label.OnNetwork, r.Labels, nil)
}

// ValidateNetwork checks a request for a new overlay network.
func ValidateNetwork(r network.CreateRequest) error {
	if err := validateNetworkNameAndSize(r); err != nil {
		return err
	}
	v4, v6 := ipVersions(r)
	switch {
	case r.Scope != "" && r.Scope != "swarm":
		return fault.Invalid("invalid network scope %q: overlay networks have scope swarm", r.Scope)
	case r.ConfigOnly, r.ConfigFrom != nil && r.ConfigFrom.Network != "":
		return fault.Invalid("overlay networks do not support configuration-only networks (ConfigOnly, ConfigFrom)")
	case r.Ingress && (r.Internal || !v4):
		return fault.Invalid("an ingress network needs IPv4 and cannot be internal")
	case !v4 && !v6:
		return fault.Invalid("invalid network config: IPv4 or IPv6 must be enabled")
	}
	if err := validateMulticast(r); err != nil {
		return err
	}
	for _, option := range keysOf(r.Options) {
		if advice := label.UnmetRestriction(option, r.Options[option]); advice != "" {
			return fault.Invalid("option %.80q has no effect on overlay networks: %s", option, advice)
		}
	}
	if err := validateMTU(r.Options); err != nil {
		return err
	}
	if err := validateIPAM(r.IPAM); err != nil || r.IPAM == nil {
		return err
	}
	for _, c := range r.IPAM.Config {
		if is4 := c.Subnet.Addr().Is4(); is4 && !v4 || !is4 && !v6 {
			return fault.Invalid("invalid network config: the IP version of subnet %s is not enabled for the network; to enable IPv6, use --ipv6", c.Subnet)
		}
	}
	return nil
}

// Predefined contains the engine's predefined networks that services can use. In the swarm, their names are also
// their IDs.
var Predefined = map[string]bool{network.NetworkBridge: true, network.NetworkHost: true, network.NetworkNone: true}

// minMTU is the minimum packet size in bytes that every IPv4 host must accept (RFC 791). The MTU of containers'
// interfaces is never smaller.
const minMTU = 576

// validateMTU checks the driver option protocol.OptionMTU.
func validateMTU(options map[string]string) error {
	value := options[protocol.OptionMTU]
	if n, err := strconv.ParseUint(value, 10, 16); value != "" && (err != nil || n != 0 && n < minMTU) {
		return fault.Invalid("invalid option %s %q: must be the maximum size of packets between nodes in bytes, from %d to 65535, or 0 for the MTU of the nodes' devices", protocol.OptionMTU, value, minMTU)
	}
	return nil
}

// validateMulticast checks the driver option protocol.OptionMulticast.
func validateMulticast(r network.CreateRequest) error {
	value, given := r.Options[protocol.OptionMulticast]
	switch on, err := label.ParseSwitch(value); {
	case given && err != nil:
		return fault.Invalid("invalid option %s %q: must be true or false", protocol.OptionMulticast, value)
	case on && r.Ingress:
		return fault.Invalid("an ingress network cannot have the option %s, because its containers do not reach each other", protocol.OptionMulticast)
	}
	return nil
}

// IgnoredOptions returns a warning that lists the options of a new network that have no effect, or "" if there are none.
// Docker's overlay driver and its IPAM driver also accept any option.
func IgnoredOptions(req network.CreateRequest) string {
	unknown := otherKeys(req.Options, protocol.OptionMTU, protocol.OptionMulticast, store.OptionEncrypted, store.OptionIPv4)
	if req.IPAM != nil {
		unknown = append(unknown, otherKeys(req.IPAM.Options, optionIPAMSerial)...)
	}
	slices.Sort(unknown)
	if len(unknown) == 0 {
		return ""
	}
	return "options without effect on overlay networks: " + strings.Join(unknown, ", ")
}

// ApplyDefaultEncryption enables encryption for a new network if the swarm encrypts all networks and the network has not
// disabled it.
func ApplyDefaultEncryption(c *store.Cluster, n *store.Network) {
	if _, chosen := n.Spec.DriverConfiguration.Options[store.OptionEncrypted]; c != nil && c.EncryptsAll() && !chosen {
		Encrypt(n)
	}
}

// Encrypt sets the option that encrypts a network. It changes nothing that n shares with its copies.
func Encrypt(n *store.Network) {
	driver := *cmp.Or(n.Spec.DriverConfiguration, &swarm.Driver{Name: store.DriverOverlay})
	driver.Options = wire.OrEmpty(maps.Clone(driver.Options))
	driver.Options[store.OptionEncrypted] = ""
	n.Spec.DriverConfiguration = &driver
}

// NetworkSpec returns the spec for a new network.
func NetworkSpec(req network.CreateRequest) swarm.NetworkSpec {
	v4, v6 := ipVersions(req)
	options := maps.Clone(req.Options)
	if value, given := options[protocol.OptionMulticast]; given {
		options[protocol.OptionMulticast] = label.StoredBool(value)
	}
	if !v4 {
		options = wire.OrEmpty(options)
		options[store.OptionIPv4] = "false"
	}
	spec := swarm.NetworkSpec{
		Annotations:         swarm.Annotations{Name: req.Name, Labels: wire.OrEmpty(req.Labels)},
		DriverConfiguration: &swarm.Driver{Name: req.Driver, Options: options}, IPv6Enabled: v6,
		Internal: req.Internal, Attachable: req.Attachable, Ingress: req.Ingress, Scope: "swarm",
		IPAMOptions: &swarm.IPAMOptions{Driver: swarm.Driver{Name: "default"}},
	}
	if req.IPAM != nil {
		spec.IPAMOptions.Driver.Options = req.IPAM.Options
		for _, c := range req.IPAM.Config {
			spec.IPAMOptions.Configs = append(spec.IPAMOptions.Configs, swarm.IPAMConfig{Subnet: c.Subnet, Range: c.IPRange, Gateway: c.Gateway})
		}
	}
	return spec
}

// AuxAddresses returns the auxiliary addresses of all subnets by their names, or nil if there are none.
func AuxAddresses(given *network.IPAM) map[string]netip.Addr {
	var out map[string]netip.Addr
	if given == nil {
		return nil
	}
	for _, c := range given.Config {
		for name, a := range c.AuxAddress {
			if out == nil {
				out = map[string]netip.Addr{}
			}
			out[name] = a
		}
	}
	return out
}
