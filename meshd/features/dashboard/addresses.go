package dashboard

import (
	"net/netip"
	"time"

	"github.com/meshd/meshd/meshd/features/floating"
	"github.com/meshd/meshd/meshd/features/floating/floatingapi"
)

// Address is a floating address. Its name is the address itself.
type Address struct {
	Name    string    `json:"name"`
	State   string    `json:"state"`
	Node    string    `json:"node,omitempty"`    // the ID of the holder
	Standby []string  `json:"standby,omitempty"` // host names
	Since   time.Time `json:"since,omitzero"`
	Reason  string    `json:"reason,omitempty"`
}

// address returns an Address, or nil if it does not exist.
func (r Reader) address(name string) any {
	addr, _ := netip.ParseAddr(name)
	a := r.Address(addr)
	if a == nil {
		return nil
	}
	if r.Leader == "" {
		return Address{Name: name, State: floatingapi.Unknown}
	}
	s := floating.Summarize(r.View, a, nil)
	return Address{Name: name, State: s.State, Node: s.NodeID, Standby: s.Standby, Since: s.Since, Reason: s.Reason}
}
