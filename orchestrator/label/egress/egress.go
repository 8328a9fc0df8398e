// Package egress parses and checks the label mesh.egress, which gives a service a fixed source address for its outbound
// connections. These connections leave the cluster through the node that has the address, which is the egress gateway.
//
// # Limits
//
//   - The gateway's own routes choose the interface. If the floating address belongs to another link, a router may drop the packets.
//   - On an encrypted ingress network, the task's node and the gateway both need eBPF.
//   - After a restart of meshd, a node follows a move of the address only once it has reached a manager.
//   - Calls to link-local addresses, floating addresses and the ranges of a router do not use the gateway.
package egress

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// Origin is where connections come from. The zero Origin allows none.
type Origin struct {
	// Node is the hostname or the ID of a node. If it is empty, Addrs has at most one floating address of each IP version.
	Node  string
	Addrs []netip.Addr
}

// Parse reads a value of label.Egress.
func Parse(text string) (Origin, error) {
	var o Origin
	if text = strings.TrimSpace(text); !strings.ContainsAny(text, ",:/ ") && strings.Trim(text, "0123456789.") != "" {
		return Origin{Node: text}, nil
	}
	for item := range strings.SplitSeq(text, ",") {
		a, err := netip.ParseAddr(strings.TrimSpace(item))
		if err != nil || a.Zone() != "" || a.Is4In6() || o.AddrFor(a).IsValid() {
			return Origin{}, fmt.Errorf("want one node, or at most one floating address of each IP version, not %.100q", text)
		}
		o.Addrs = append(o.Addrs, a)
	}
	return o, nil
}

// AddrFor returns the address with the IP version of a, or the zero address if there is none.
func (o Origin) AddrFor(a netip.Addr) netip.Addr {
	for _, own := range o.Addrs {
		if own.Is4() == a.Is4() {
			return own
		}
	}
	return netip.Addr{}
}

// Of returns the value of the label that applies to a task. While a version is held, only its hooks have its labels.
func Of(v *store.View, t *store.Task) string {
	switch s := v.Service(t.ServiceID); {
	case s == nil:
		return ""
	case t.Hook():
		return s.Spec.Labels[label.Egress]
	default:
		return s.Active().Labels[label.Egress]
	}
}
