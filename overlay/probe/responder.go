package probe

import (
	"errors"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// Routes says how probes get to the peers.
type Routes struct {
	// Local is the address that peers know this node by. It has no zone.
	Local     netip.Addr
	Tunnel    Tunnel
	WireGuard WireGuard
	// Peers has the known peers, by their address without its zone.
	Peers map[netip.Addr]Peer
}

// Peer is another node.
type Peer struct {
	Addr netip.Addr
	// MTU is that of the route to Addr in bytes, or zero if there is no route.
	MTU int
	// Device is the index of the WireGuard device that has the peer's key, or zero if there is none. Inside is the peer's address there.
	Device int
	Inside netip.Addr
	// Encrypts says that all packets of containers to the peer take WireGuard.
	Encrypts bool
}

// Link is a way between this node and a peer: the tunnel, or WireGuard.
type Link struct {
	// Peer is the peer's address without its zone.
	Peer      netip.Addr
	Encrypted bool
}

// Responder responds to the requests of peers, and receives the responses to those of this node. It is safe for concurrent use, and the
// zero value is ready.
type Responder struct {
	// opening guards the next two fields. It is taken before mu.
	opening   sync.Mutex
	users     int
	listeners map[tap]*listener

	mu     sync.Mutex
	routes Routes
	// out is nil while nothing is sent.
	out       *senders
	exchanges []*exchange
}

// Set replaces the routes, which the caller must not modify afterwards. The next call repeats what has failed.
func (r *Responder) Set(routes Routes) error {
	r.opening.Lock()
	defer r.opening.Unlock()
	r.mu.Lock()
	r.routes = routes
	r.mu.Unlock()
	return r.updateSockets()
}

// Start makes the Responder work until stop is called, also after an error. Calls may overlap.
func (r *Responder) Start() (stop func(), err error) {
	change := func(users int) error {
		r.opening.Lock()
		defer r.opening.Unlock()
		r.users += users
		return r.updateSockets()
	}
	return func() { _ = change(-1) }, change(1) // only opening fails
}

// updateSockets opens the sockets that the routes need, and closes the others. r.opening is held.
func (r *Responder) updateSockets() error {
	var wanted []tap
	if r.users > 0 && len(r.routes.Peers) > 0 {
		wanted = append(r.routes.Tunnel.taps(), r.routes.WireGuard.taps()...)
	}
	for t, l := range r.listeners {
		if !slices.Contains(wanted, t) {
			l.close()
			delete(r.listeners, t)
		}
	}
	errs := []error{r.updateSenders(len(wanted) > 0)}
	for _, t := range wanted {
		if r.listeners[t] == nil {
			errs = append(errs, r.listen(t))
		}
	}
	return errors.Join(errs...)
}

func (r *Responder) updateSenders(needed bool) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case needed && r.out == nil:
		r.out, err = openSenders()
	case !needed && r.out != nil:
		err = r.out.close()
		r.out = nil
	}
	return err
}

func (r *Responder) listen(t tap) error {
	l, err := t.listen(func(m message, p received) {
		if t.carriesTCP() && !isIntactTCP(p) {
			return
		}
		r.receive(m, Link{m.from, t.encrypted}, p.at)
	})
	if err != nil {
		return err
	}
	if r.listeners == nil {
		r.listeners = map[tap]*listener{}
	}
	r.listeners[t] = l
	return nil
}

// isFromPeer reports whether a message is for this node from a known peer. This machine may also forward those for other nodes.
// r.mu is held.
func (r *Responder) isFromPeer(m message) bool {
	_, known := r.routes.Peers[m.from]
	return known && m.to == r.routes.Local
}

func (r *Responder) receive(m message, from Link, at time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isFromPeer(m) {
		return
	}
	for _, e := range r.exchanges {
		e.note(m, from, at)
	}
	if m.role == roleRequest {
		r.respond(m, from, at)
	}
}

// respond sends the response to a request that has arrived at a time. r.mu is held.
func (r *Responder) respond(request message, to Link, at time.Time) {
	response := request
	response.role = roleResponse
	switch {
	case request.shape == shapeTCP:
		response.shape = shapeSmall
	case request.shape == shapeFull && r.sendsTCP(to):
		r.send(message{shape: shapeTCP}, to)
	}
	response.held = time.Since(at)
	r.send(response, to)
}

// sendsTCP reports whether this node sends TCP on a link. WireGuard computes all checksums itself. r.mu is held.
func (r *Responder) sendsTCP(on Link) bool { return !on.Encrypted && r.routes.Tunnel.sendsTCP() }

// send completes and sends a message. It ignores errors, since what cannot be sent does not arrive. r.mu is held.
func (r *Responder) send(m message, to Link) {
	peer, known := r.routes.Peers[to.Peer]
	if !known || r.out == nil {
		return
	}
	m.from, m.to, m.size, m.withTCP = r.routes.Local, to.Peer, r.fullSize(to), r.sendsTCP(to)
	m.encrypts = peer.Encrypts
	if to.Encrypted {
		_ = r.routes.WireGuard.send(r.out, m, peer)
		return
	}
	_ = r.routes.Tunnel.send(r.out, m, peer.Addr)
}

// fullSize returns the size of the largest packet on a link in bytes. r.mu is held.
func (r *Responder) fullSize(on Link) int {
	if on.Encrypted {
		return r.routes.WireGuard.MTU
	}
	return r.routes.Peers[on.Peer].MTU
}
