package dashboard

import (
	"net/netip"
	"time"

	"github.com/meshd/meshd/orchestrator/floating"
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
func (r Reader) address(name string) (any, *Problem) {
	addr, _ := netip.ParseAddr(name)
	a := r.Address(addr)
	if a == nil {
		return nil, nil
	}
	if r.Leader == "" {
		return Address{Name: name, State: floating.Unknown}, &Problem{
			Level: LevelWarning, Message: "The address still moves when it has to, but the managers cannot record that without a leader.",
			Advice: "Ask the nodes: `meshctl address ls`",
		}
	}
	s := floating.Summarize(r.View, a, nil)
	out := Address{Name: name, State: s.State, Node: s.NodeID, Standby: s.Standby, Since: s.Since, Reason: s.Reason}
	if s.Problem == "" {
		return out, nil
	}
	p := &Problem{Level: LevelError, Message: "The address may not answer: " + s.Problem + ".", Advice: sentence(s.Advice())}
	if s.Held() {
		p.Level, p.Message = LevelWarning, "The address is at risk: "+s.Problem+"."
	}
	return out, p
}
