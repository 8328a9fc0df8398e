package floating

import (
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/label/ranges"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/floating"
)

// maxConstraints limits the constraints of an address together, in bytes.
const maxConstraints = 4096

var (
	interfaceName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9._-]*$`)
	hookName      = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)
)

// parseAddr parses an address that a machine can have and that routers forward.
func parseAddr(text string) (netip.Addr, error) {
	a, err := netip.ParseAddr(text)
	if err != nil || a.Zone() != "" {
		return a, fault.Invalid("%.100q is not an IP address", text)
	}
	if a = a.Unmap(); !a.IsGlobalUnicast() {
		return a, fault.Invalid("%s is a loopback, link-local, multicast or other special address", a)
	}
	return a, nil
}

// setWitness sets the witness of an address. The empty text means the default.
func setWitness(a *store.Address, text string) (err error) {
	if a.Witness = (netip.Addr{}); text == "" {
		return nil
	}
	if a.Witness, err = parseAddr(text); err != nil {
		return fault.Invalid("witness: %v", err)
	}
	if a.Witness == a.Addr || a.Witness.Is4() != a.Addr.Is4() {
		return fault.Invalid("the witness must be another address of the same IP version")
	}
	return nil
}

// normalize returns constraints in the form in which they are stored and compared.
func normalize(constraints []string) (out []string, err error) {
	if len(strings.Join(constraints, " ")) > maxConstraints {
		return nil, fault.Invalid("the constraints have more than %d bytes", maxConstraints)
	}
	parsed, err := placement.ParseConstraints(constraints)
	if err != nil {
		return nil, fault.Invalid("invalid constraint: %v", err)
	}
	for _, c := range parsed {
		out = append(out, c.String())
	}
	slices.Sort(out)
	return slices.Compact(out), nil
}

// checkNew returns an error if the cluster cannot get an address, as far as the managers know.
func checkNew(v *store.View, addr netip.Addr) error {
	switch old := v.Address(addr); {
	case old != nil && old.Pending:
		return conflict(`floating address %s is being created; if that was interrupted, run "meshctl address rm" first`, addr)
	case old != nil:
		return conflict("floating address %s already exists", addr)
	case len(v.Addresses()) >= floating.MaxAddresses:
		return fault.Invalid("a swarm can have at most %d floating addresses", floating.MaxAddresses)
	case v.Ingress() == nil:
		return conflict("a floating address needs the ingress network")
	}
	if owner := ownerOf(v, addr); owner != "" {
		return conflict("%s belongs to %s", addr, owner)
	}
	return nil
}

// ownerOf returns the node, network or service that has an address, or "" if there is none.
func ownerOf(v *store.View, addr netip.Addr) string {
	if g := v.Gateway(); g != nil && g.Range.Contains(addr) {
		return "the range of devices"
	}
	for _, n := range v.Nodes() {
		if n.DataAddr == addr || n.Source == addr {
			return "node " + Hostname(v, n.ID)
		}
	}
	for _, n := range v.Networks() {
		if n.IPAMOptions == nil || n.NodeLocal() {
			continue
		}
		for _, c := range n.IPAMOptions.Configs {
			if c.Subnet.Contains(addr) {
				return "the subnet of network " + n.Spec.Name
			}
		}
	}
	for _, s := range v.Services() {
		if slices.ContainsFunc(ranges.Listed(s), func(p netip.Prefix) bool { return p.Contains(addr) }) {
			return "a range of service " + s.Spec.Name
		}
	}
	return ""
}

// checkUnused returns an error if the connections of a service come from an address, or devices enter there.
func checkUnused(v *store.View, addr netip.Addr) error {
	if g := v.Gateway(); g != nil && g.Entry == addr.String() {
		return conflict(`devices enter at %s: remove them, or run "meshctl device entry" first`, addr)
	}
	for _, s := range v.Services() {
		for _, spec := range s.PossibleSpecs() {
			if publish.Names(spec.Labels[label.Egress], addr) {
				return conflict("service %s uses %s: change its label %s first", s.Spec.Name, addr, label.Egress)
			}
		}
	}
	return nil
}

// publishers returns the names of the services that restrict ports or routes to an address.
func publishers(v *store.View, addr netip.Addr) (out []string) {
	for _, s := range v.Services() {
		for key, value := range s.Spec.Labels {
			ofRoute := strings.HasPrefix(key, label.HTTP) && strings.HasSuffix(key, ".publish")
			if (ofRoute || strings.HasPrefix(key, label.Publish)) && publish.Names(value, addr) {
				out = append(out, s.Spec.Name)
				break
			}
		}
	}
	return out
}

// checkHoldable returns an error if all nodes are known to be unable to hold an address.
func checkHoldable(v *store.View, a *store.Address) error {
	j := NewEligibility(v, a)
	for _, n := range v.Nodes() {
		if why := j.Blocker(n); why == "" || why == Unreported {
			return nil
		}
	}
	return conflict("no node can hold %s%s", a.Addr, j.Explain(""))
}
