package announce

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"time"

	"github.com/meshd/meshd/overlay/floating"
	"github.com/meshd/meshd/overlay/floating/elect"
)

// recent is how long an answer counts as current.
const recent = time.Second

// neighbour is the machine that has last answered for an address.
type neighbour struct {
	mac   mac
	heard time.Time
	// asked says that a question is open.
	asked bool
}

// destination returns where the next question goes. Only a missing answer causes broadcasts, which wake every machine on the link.
func (n *neighbour) destination(everyone bool) (to mac) {
	if !n.asked && !everyone {
		to = n.mac
	}
	n.asked = true
	return to
}

// Sense implements elect.Link. It also repeats announcements.
func (h *Host) Sense(a floating.Address) elect.Sense {
	out := elect.Sense{Unready: true}
	h.with(a.ID, func(e *entry) {
		h.receive(e)
		out, e.sensed = e.sensed, elect.Sense{}
		out.Own = mac(e.place.Device.MAC).String()
		if err := e.check(); err != nil && !errors.Is(err, errUnsurveyed) {
			out.Problem = err.Error()
		}
		h.repeat(e)
	})
	return out
}

func (h *Host) receive(e *entry) {
	for _, c := range channels(e.place.Device.Index, e.Addr) {
		if s := h.sockets[c]; s != nil {
			s.receive(func(m message) { h.dispatch(c.ifindex, m) })
		} else {
			e.sensed.Unready = true // a deaf node would take the address from its holder
		}
	}
}

func (h *Host) dispatch(ifindex int, m message) {
	if h.macs[m.from.mac] {
		return
	}
	for _, e := range h.entries {
		switch {
		case e.place.Device.Index != ifindex:
		case m.kind == answered:
			e.noteAnswer(m)
		case m.kind == challenged && m.about == e.Addr:
			e.sensed.Challenged = true
		case m.token != e.token || m.from.addr.BitLen() != e.Addr.BitLen():
		case m.kind == ponged:
			e.noteResponse(m.why)
		case m.kind == pinged && m.why == forRelay && e.mode == Answering:
			// The kernel responds directly, but the sender asks through the gateway because that way is blocked.
			h.send(e, ping(e.station(e.Addr), m.from, e.token, forRelay, true))
		}
	}
}

func (e *entry) noteAnswer(m message) {
	n := neighbour{mac: m.from.mac, heard: time.Now()}
	if m.about == e.Addr && e.Hook == "" {
		e.holder, e.sensed.Other = n, n.mac.String()
		e.repeats = nil // they could undo the announcement of a successor
	}
	if m.about == e.place.gateway {
		e.gateway = n
	}
	if m.about == e.place.hop {
		// This suffices for witnesses that ignore pings. But in a cloud, the hypervisor answers for every machine.
		e.sensed.Witness = e.sensed.Witness || m.about == e.place.witness && (e.Hook == "" || !e.Witness.IsValid())
		e.next = n
	}
}

func (e *entry) noteResponse(why purpose) {
	switch why {
	case forWitness:
		e.sensed.Witness = true
	case forRelay:
		e.sensed.Relayed = true
	case forEchoOwn:
		e.sensed.EchoOwn = true
	case forEchoFloating:
		e.sensed.EchoFloating = true
	}
}

// Probe implements elect.Link. No question has the floating address as its sender, so none changes where other machines send to.
func (h *Host) Probe(a floating.Address, p elect.Probe) {
	h.with(a.ID, func(e *entry) {
		if e.problem != nil {
			return
		}
		if p.Ask {
			from := e.station(e.place.near)
			if e.Addr.Is4() {
				from.addr = netip.IPv4Unspecified() // RFC 5227; Linux applies neither proxy ARP nor its reverse path filter
			}
			h.send(e, question(from, station{e.holder.destination(p.Everyone), e.Addr}, p.Challenge))
		}
		if p.Relay {
			h.resolve(e, &e.gateway, e.place.gateway, false)
			h.ping(e, e.place.own, station{e.gateway.mac, e.Addr}, forRelay)
		}
		if p.Witness || p.Echo {
			h.resolve(e, &e.next, e.place.hop, p.Witness && e.place.hop == e.place.witness)
		}
		witness := station{e.next.mac, e.place.witness}
		if p.Witness && e.Witness.IsValid() {
			h.ping(e, e.place.own, witness, forWitness)
		}
		if p.Echo {
			h.ping(e, e.Addr, witness, forEchoFloating)
			h.ping(e, e.place.own, witness, forEchoOwn)
		}
	})
}

// resolve asks for the MAC address of a neighbour, unless it is current.
func (h *Host) resolve(e *entry, n *neighbour, a netip.Addr, always bool) {
	if a.IsValid() && (always || time.Since(n.heard) > recent) {
		h.send(e, question(e.station(e.place.near), station{n.destination(false), a}, false))
	}
}

func (h *Host) ping(e *entry, from netip.Addr, to station, why purpose) {
	if to.mac != (mac{}) && to.addr.IsValid() {
		h.send(e, ping(e.station(from), to, e.token, why, false))
	}
}

// announce starts a series of announcements, if the kernel answers for the address.
func (h *Host) announce(e *entry) {
	if e.mode == Answering && e.Hook == "" && e.failure == nil {
		h.receive(e) // earlier answers are those of the predecessor
		e.announced, e.holder = time.Now(), neighbour{}
		e.repeats = []time.Duration{0, time.Second / 10, time.Second / 3, time.Second, 3 * time.Second, 10 * time.Second}
		h.repeat(e)
	}
}

func (h *Host) repeat(e *entry) {
	if len(e.repeats) > 0 && time.Since(e.announced) >= e.repeats[0] {
		e.repeats = e.repeats[1:]
		h.send(e, announcements(e.station(e.place.near), e.station(e.Addr))...)
	}
}

// redirect announces the machine that has just answered beside this one. Its daemon may be stopped.
func (h *Host) redirect(e *entry) {
	if h.receive(e); time.Since(e.holder.heard) < recent {
		h.send(e, announcements(e.station(e.place.near), station{e.holder.mac, e.Addr})...)
	}
}

func (e *entry) station(a netip.Addr) station { return station{e.place.Device.MAC, a} }

func (h *Host) send(e *entry, frames ...[]byte) {
	for _, f := range frames {
		for _, c := range channels(e.place.Device.Index, e.Addr) {
			if s := h.sockets[c]; s != nil && c.protocol == binary.BigEndian.Uint16(f[12:]) {
				s.send(f)
				break
			}
		}
	}
}
