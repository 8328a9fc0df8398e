package nodes

import (
	"net/http"
	"net/netip"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
)

// allowNode opens this node's firewall for machines that are about to join. Each query parameter "address" names one.
func (h *Handlers) allowNode(w http.ResponseWriter, r *http.Request) error {
	var addrs []netip.Addr
	for _, text := range r.URL.Query()["address"] {
		a, err := netip.ParseAddr(text)
		if err != nil || !a.IsGlobalUnicast() && !a.IsLinkLocalUnicast() {
			return fault.Invalid("invalid address %.64q: want the IP address of another machine, such as 10.0.0.2. To allow a whole subnet, add a rule to your firewall", text)
		}
		addrs = append(addrs, a.Unmap())
	}
	switch {
	case len(addrs) == 0:
		return fault.Invalid("at least one address is required")
	case !member.InSwarm(h.Node.Status().State):
		return fault.New(http.StatusServiceUnavailable, "This node is not part of a swarm. Run this on the manager that the machine joins")
	}
	if err := h.AllowNodes(addrs); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}
