package meter

import (
	"cmp"
	"maps"
	"net/netip"
	"time"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/sockdiag"
)

// Nothing shows that the machine of a silent client of a published port is gone. So its connection gets TCP keepalive once it has been
// silent for the idle time. maxSilence ends the use where that fails.
const maxSilence = 72 * time.Hour

// deviceSilence is the same for a device, whose socket no node sees. By default, TCP's keepalive speaks after two hours.
const deviceSilence = 3 * time.Hour

type socket struct {
	vni           uint32
	local, remote netip.AddrPort
}

func socketOf(c ebpf.Contact) socket { return socket{c.VNI, c.Local, c.Remote} }

// census is one look at the connections.
type census struct {
	*Meter
	sockets map[address]map[socket]sockdiag.Socket
	found   map[socket]ebpf.Contact
	silent  map[address]map[sockdiag.Socket]time.Duration
	devices netip.Prefix
	err     error
}

// scan reads the whole table of connections, and the sockets of those that seem open.
func (m *Meter) scan() error {
	c := census{Meter: m, sockets: map[address]map[socket]sockdiag.Socket{}, found: map[socket]ebpf.Contact{}}
	c.silent, c.devices = map[address]map[sockdiag.Socket]time.Duration{}, m.cfg.Dataplane.View().VPN.Range.Prefix
	for _, s := range m.services {
		s.open, s.pending, s.busy = 0, false, map[string]bool{}
	}
	if err := m.cfg.Contacts(func(k ebpf.Contact) { c.count(k) }); err != nil {
		return err
	}
	// A crowded table forgets connections that are silent for days. Some work on without their entries.
	var evicted []ebpf.Contact
	keys := map[socket]bool{}
	for at, k := range m.open {
		if k.Idle, k.Pending, k.Closing = k.Idle+time.Since(m.scanned), false, true; c.count(k) {
			evicted, keys[at] = append(evicted, k), true
		}
	}
	if c.err != nil {
		return c.err
	}
	for at := range c.silent {
		if err := c.probe(at); err != nil {
			m.warn.Do(func() { m.cfg.Logger.Warn("cannot probe silent clients", "address", at.addr, "error", err) })
		}
	}
	m.open, m.scanned = c.found, time.Now()
	for _, s := range m.services {
		s.dead = s.counted - s.open
	}
	if maps.Equal(keys, m.saved) {
		return nil
	}
	m.saved = keys
	return durable.WriteJSON(m.cfg.File, evicted)
}

// count notes a contact, and reports whether it is a further open connection.
func (c *census) count(k ebpf.Contact) bool {
	backend := address{k.VNI, k.Backend}
	s, maybeProxy := c.serviceOf(backend, k.Called, k.Relayed)
	if s == nil {
		return false
	}
	if s.pending = s.pending || k.Pending; k.Taken && !maybeProxy {
		s.noteUse(k.Idle, k.Client)
	}
	if _, counted := c.found[socketOf(k)]; counted || !k.Local.IsValid() || !s.backends[backend] || !c.isOpen(k) {
		return false
	}
	c.found[socketOf(k)] = k
	s.open++
	s.busy[s.tasks[backend]] = true
	if s.client = k.Client; !maybeProxy {
		s.noteUse(0, k.Client)
	}
	if limit := max(s.after, interval); s.after > 0 && k.Local.Addr() == k.Backend && k.Idle >= limit {
		if c.silent[backend] == nil {
			c.silent[backend] = map[sockdiag.Socket]time.Duration{}
		}
		c.silent[backend][c.sockets[backend][socketOf(k)]] = limit
	}
	return true
}

func (c *census) isOpen(k ebpf.Contact) bool {
	at := address{k.VNI, k.Local.Addr()}
	if c.devices.Contains(at.addr) {
		return k.Taken && !k.Closing && k.Idle < deviceSilence
	}
	if c.sockets[at] == nil {
		c.sockets[at] = map[socket]sockdiag.Socket{}
		c.err = cmp.Or(c.err, c.readSockets(at))
	}
	s, exists := c.sockets[at][socketOf(k)]
	if at.addr == k.Backend {
		return exists && k.Idle < maxSilence
	}
	return exists && !s.Connecting && !s.PeerClosed // many pools never notice that the server has closed a connection
}

func (c *census) readSockets(at address) error {
	ns, err := c.cfg.Namespace(at.vni, at.addr)
	if ns == nil {
		return err
	}
	defer ns.Close()
	return link.InContainer(ns, func() error {
		return sockdiag.EachConnection(at.addr, func(_ *sockdiag.Conn, s sockdiag.Socket) { c.sockets[at][socket{at.vni, s.Local, s.Remote}] = s })
	})
}

func (c *census) probe(at address) error {
	ns, err := c.cfg.Namespace(at.vni, at.addr)
	if ns == nil {
		return err
	}
	defer ns.Close()
	return sockdiag.KeepAlive(ns, c.silent[at])
}
