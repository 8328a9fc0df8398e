package handover

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/conntrack"
	"github.com/meshd/meshd/overlay/nft"
)

// This file has the parts of the new holder and of the tasks' nodes.

// relay is a former holder that still serves connections.
type relay struct {
	// Via is its address on the link of Device, unless packets take the Tunnel. Both are unset until it has responded.
	Via    netip.Addr `json:",omitzero"`
	Device int
	Tunnel bool `json:",omitempty"`
	// All and Callers are those of nft.Relay.
	All     bool
	Callers []nft.Caller
	Began   time.Time
	renewed time.Time
	watched bool
	// adopted counts the connections that it has handed over.
	adopted int
}

// maxAdopted limits the connections of one former holder. It sends some of them several times.
const maxAdopted = 1 << 18

func (r *relay) renew(via netip.Addr) { r.Via, r.Tunnel, r.renewed = via, !via.IsValid(), time.Now() }

// expired reports whether the former holder is silent, or claims to drain for longer than any node does.
func (r *relay) expired() bool {
	return time.Since(r.renewed) > leaseTime || time.Since(r.Began) > maxOffer+maxDrain
}

// Prepare takes over the connections of an address from its holder. This node must be ready to serve the address, and not answer for it yet.
// After an error it may take the address anyway, which may reset connections.
func (c *Carrier) Prepare(ctx context.Context, a netip.Addr, from string) error {
	at := c.cfg.Locate(a)
	first := &relay{Device: at.Device, All: true, Began: time.Now(), renewed: time.Now()}
	c.change(a, func(m *move) { m.Relays, m.lost = map[string]*relay{from: first}, time.Time{} })
	c.awaitTransfers(ctx, a)
	staleErr := c.forgetStale(a)
	pulled, err := c.call(ctx, from, pathPull, message{Addr: a})
	c.change(a, func(m *move) {
		if m.Relays[from] != first {
			return // released meanwhile
		}
		delete(pulled.Former, c.cfg.Self)
		for node, via := range pulled.Former {
			if m.Relays[node] == nil { // it hears of this node only after the hook
				m.Relays[node] = &relay{Device: at.Device, All: true, Began: first.Began, renewed: time.Now().Add(at.HookTime)}
			}
			// Earlier holders get packets once they ask for them. By then they have dropped ended connections whose ports are in use again.
			if node == from {
				first.renew(via)
			}
		}
		if !first.Via.IsValid() && !first.Tunnel {
			delete(m.Relays, from)
		}
	})
	return errors.Join(staleErr, err, c.apply())
}

// awaitTransfers waits a moment for the connections that this node is still handing over in the other direction.
func (c *Carrier) awaitTransfers(ctx context.Context, a netip.Addr) {
	ctx, cancel := context.WithTimeout(ctx, pullTime/2)
	defer cancel()
	busy := func() (yes bool) {
		c.withState(a, func(m *move) { yes = m.Drain != nil && len(m.Drain.busy) > 0 })
		return yes
	}
	for busy() && tick.Sleep(ctx, 10*time.Millisecond) {
	}
}

// forgetStale removes the balancer's entries from an earlier time as the holder, except for those that this node still serves. They would
// take the packets of newer connections with the same ports.
func (c *Carrier) forgetStale(a netip.Addr) error {
	tasks, err := c.cluster.Load().tasks()
	if err != nil {
		return err
	}
	list, err := c.cfg.Balancer.Offer(a)
	local := localClients(tasks)
	list = slices.DeleteFunc(list, func(x ipvs.Connection) bool { return local(x.Client.Addr()) })
	c.withState(a, func(m *move) {
		if m.Drain != nil {
			list = slices.DeleteFunc(list, func(x ipvs.Connection) bool {
				step := m.Drain.steps[x.Translation]
				return step != followed && (step != disowned || x.Idle < linkSettle) && x.Phase == ipvs.Open && alive(x)
			})
		}
	})
	return errors.Join(err, c.cfg.Balancer.Forget(list))
}

// withRelay calls do with the relay to a former holder, or returns errRefused.
func (c *Carrier) withRelay(a netip.Addr, node string, do func(*move, *relay)) error {
	err := errRefused
	c.withState(a, func(m *move) {
		if r := m.Relays[node]; r != nil {
			do(m, r)
			err = nil
		}
	})
	return err
}

// admit counts the connections of a message, and returns the device of their address.
func (c *Carrier) admit(caller string, m message) (device int, err error) {
	full := false
	err = c.withRelay(m.Addr, caller, func(_ *move, r *relay) {
		r.adopted += len(m.Connections)
		device, full = r.Device, r.adopted > maxAdopted
	})
	if full {
		return 0, errors.New("too many connections")
	}
	return device, err
}

// handleAdopt also returns the callers of open connections that it refuses because another one has their ports. Their packets are never relayed.
func (c *Carrier) handleAdopt(_ context.Context, caller string, m message) (out message, err error) {
	device, err := c.admit(caller, m)
	if err != nil {
		return out, err
	}
	list := slices.DeleteFunc(m.Connections, func(x ipvs.Connection) bool { return x.To.Addr() != m.Addr })
	refused := map[nft.Caller]bool{}
	for _, x := range list {
		if x.Phase == ipvs.Open {
			refused[callerOf(x)] = true
		}
	}
	out.Connections, err = c.cfg.Balancer.Adopt(list, device)
	for _, x := range out.Connections {
		delete(refused, callerOf(x))
	}
	if len(refused) > 0 {
		own, _ := c.cfg.Balancer.Offer(m.Addr) // the next round asks again
		for _, x := range own {
			if refused[callerOf(x)] {
				out.Callers = append(out.Callers, callerOf(x))
			}
		}
	}
	return out, err
}

// handleEgress adopts connections of tasks to the outside. For a task on this node, it replaces the entry without translation.
func (c *Carrier) handleEgress(_ context.Context, caller string, m message) (out message, err error) {
	if _, err := c.admit(caller, m); err != nil {
		return out, err
	}
	tasks, err := c.cluster.Load().senders(m.Addr)
	if err != nil {
		return out, err
	}
	list := slices.DeleteFunc(m.Connections, func(x ipvs.Connection) bool { return !outgoing(x, m.Addr, tasks) })
	out.Connections, err = conntrack.Each(list, func(t *conntrack.Table, x ipvs.Connection) (bool, error) {
		if have, ok := t.Get(x.Protocol, x.Client, x.To); ok && have.Translation == x.Translation {
			return true, t.Update(have)
		}
		return true, t.Replace(conntrack.Entry{Connection: x})
	})
	return out, err
}

// outgoing reports whether a task has opened x from the address a.
func outgoing(x ipvs.Connection, a netip.Addr, tasks map[netip.Addr]string) bool {
	return x.Source.Addr() == a && x.To == x.Backend && tasks[x.Client.Addr()] != ""
}

func (c *Carrier) handleStay(_ context.Context, caller string, m message) (message, error) {
	err := c.withRelay(m.Addr, caller, func(_ *move, r *relay) {
		r.renew(m.Via)
		r.All, r.Callers = m.All, m.Callers
		c.wake.Wake()
	})
	// A refusal makes the caller reset its connections, but the next holder may have a relay for them.
	if err != nil && !slices.Contains([]string{"", c.cfg.Self, caller}, c.cfg.Locate(m.Addr).Holder) {
		err = errors.New("another node holds the address")
	}
	return message{}, err
}

// entries returns the old and the new entry node. The balancer changes only connections that have entered at the caller.
func (c *Carrier) entries(caller string, m message) (from, to ipvs.EntryNode, err error) {
	if m.To == c.cfg.Self {
		err = c.withRelay(m.Addr, caller, func(*move, *relay) {})
	}
	if err != nil || m.To == caller {
		return from, to, errRefused
	}
	cluster := c.cluster.Load()
	if from, err = cluster.entry(c.cfg.Self, caller); err == nil {
		to, err = cluster.entry(c.cfg.Self, m.To)
	}
	return from, to, err
}

func (c *Carrier) handleShare(_ context.Context, caller string, m message) (out message, err error) {
	from, to, err := c.entries(caller, m)
	if err == nil {
		out.Connections, err = c.cfg.Balancer.Share(m.Connections, from, to)
	}
	return out, err
}

func (c *Carrier) handleFollow(_ context.Context, caller string, m message) (out message, err error) {
	from, to, err := c.entries(caller, m)
	if err == nil && (from.Here() && to.Mark != 0 || to.Here() && from.Mark != 0) { // see ipvs/nat/move.go
		c.change(m.Addr, func(m *move) { m.swapping++ })
		defer c.change(m.Addr, func(m *move) { m.swapping-- })
		err = c.apply()
	}
	if err == nil {
		out.Connections, err = c.cfg.Balancer.Follow(m.Connections, from, to)
	}
	return out, err
}
