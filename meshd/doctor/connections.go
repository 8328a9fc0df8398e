package doctor

import (
	"cmp"
	"net/netip"

	"github.com/meshd/meshd/overlay"
)

// Connection is the result of testing the connection from one node to another.
type Connection struct {
	// Peer is the other node's ID, and Addr its address for tunnels.
	Peer string
	Addr netip.Addr
	// Hostname is the other node's name.
	Hostname string `json:",omitempty"`
	// Control, GossipTCP and GossipUDP are the reasons why the peer's ports did not answer. They are empty if the ports
	// answered, or if the peer does not need them.
	Control, GossipTCP, GossipUDP string `json:",omitempty"`
	// Arrived describes the packets that came from the peer through the tunnel.
	Arrived overlay.Arrival
	// Encrypted describes those that came through WireGuard. It is nil if this node sent none itself.
	Encrypted *overlay.Arrival `json:",omitempty"`
	// Sealed says that the two nodes use no plain tunnel, so that nothing has Arrived. Inside says that gossip takes WireGuard too.
	Sealed, Inside bool `json:",omitempty"`
	// BothOutbound says that they are behind different routers, and that nobody can call either.
	BothOutbound bool `json:",omitempty"`
}

// MergeReports updates reports with connections that a later examination found working.
func MergeReports(reports, later []Report) {
	for i := range min(len(reports), len(later)) {
		now := make(map[string]Connection, len(later[i].Ways))
		for _, w := range later[i].Ways {
			now[w.Peer] = w
		}
		if later[i].Error == "" {
			reports[i].Shut = min(reports[i].Shut, later[i].Shut)
		}
		trimmed := later[i].Error == "" && later[i].Open > 0 && later[i].Shut == 0
		for j := range reports[i].Ways {
			have := &reports[i].Ways[j]
			w, seen := now[have.Peer]
			switch {
			case seen:
				have.merge(w)
			case trimmed: // the connection works, so the report left it out
				whole := overlay.Arrival{Small: true, Full: true}
				have.merge(Connection{Arrived: whole, Encrypted: &whole})
			}
		}
	}
}

func (w *Connection) merge(now Connection) {
	w.Arrived = either(w.Arrived, now.Arrived)
	if w.Encrypted != nil && now.Encrypted != nil {
		w.Encrypted = new(either(*w.Encrypted, *now.Encrypted))
	} else if w.Sealed {
		w.Encrypted = cmp.Or(w.Encrypted, now.Encrypted)
	} else {
		w.Encrypted = nil // the containers that it needs have come or gone
	}
	for why, then := range map[*string]string{&w.Control: now.Control, &w.GossipTCP: now.GossipTCP, &w.GossipUDP: now.GossipUDP} {
		if then == "" {
			*why = ""
		}
	}
}

// either returns what arrived in at least one of two examinations.
func either(a, b overlay.Arrival) overlay.Arrival {
	return overlay.Arrival{
		Small: a.Small || b.Small, Full: a.Full || b.Full, Size: cmp.Or(b.Size, a.Size), Source: cmp.Or(b.Source, a.Source),
		LosesTCP: a.LosesTCP || b.LosesTCP,
	}
}

func (w *Connection) open() bool {
	tunnel := w.Arrived.Full && !w.Arrived.LosesTCP || w.Sealed && w.Encrypted != nil
	return w.Control == "" && w.GossipTCP == "" && w.GossipUDP == "" && tunnel && (w.Encrypted == nil || w.Encrypted.Full)
}

// lacksSession reports whether the two nodes need a WireGuard session, and have none.
func (w *Connection) lacksSession() bool { return w.Sealed && w.Encrypted == nil }

// maxFailing is the number of failing connections that Trim keeps for each node.
const maxFailing = 100

// Trim removes working connections, and failing ones above maxFailing. A thousand nodes have a million connections to each other.
func (r *Report) Trim() {
	var kept []Connection
	for _, w := range r.Ways {
		switch {
		case w.open():
			r.Open++
		case len(kept) == maxFailing:
			r.Shut++
		default:
			kept = append(kept, w)
		}
	}
	r.Ways = kept
}
