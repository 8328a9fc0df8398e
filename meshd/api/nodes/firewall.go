package nodes

import (
	"net/http"
	"net/netip"

	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
)

// Firewall is the firewall of this node.
type Firewall interface {
	// AllowNodes opens it for machines that are about to join.
	AllowNodes([]netip.Addr) error
}

func (h *Handlers) allowNode(r member.Request, none endpoint.None) (endpoint.None, error) {
	var addrs []netip.Addr
	for _, text := range r.URL.Query()["address"] {
		a, err := netip.ParseAddr(text)
		if err != nil || !a.IsGlobalUnicast() && !a.IsLinkLocalUnicast() {
			return none, fault.Invalid("invalid address %.64q: want the IP address of another machine, such as 10.0.0.2. "+
				"To allow a whole subnet, add a rule to your firewall", text)
		}
		addrs = append(addrs, a.Unmap())
	}
	switch {
	case len(addrs) == 0:
		return none, fault.Invalid("at least one address is required")
	case !member.InSwarm(h.Node.Status().State):
		return none, fault.New(http.StatusServiceUnavailable, "This node is not part of a swarm. Run this on the manager that the machine joins")
	}
	return none, h.Firewall.AllowNodes(addrs)
}
