package nat

import (
	"cmp"
	"net/netip"
	"time"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/conntrack"
)

// A connection has a translating entry on its entry node, and one with that node's mark on the backend's node. If the backend is on the
// old or the new entry node, that node needs both for a while. They have the same responses, so one of them is one-way. Follow swaps
// their roles, and the caller must drop TCP packets without an entry meanwhile.

var _ ipvs.Mover = (*Balancer)(nil)

// The lifetimes of one-way entries before and after Follow. They do not see the end of their connection, and would break the next one
// with the same ports.
const sharedTime, followedTime = 5 * time.Second, 2 * time.Second

// shared returns the one-way entry for the time before Follow. UDP flows are shared before their address moves, which may take long.
func shared(e conntrack.Entry) conntrack.Entry {
	if e.Protocol == ipvs.UDP {
		return oneWay(e, time.Minute)
	}
	return oneWay(e, sharedTime)
}

// Offer implements ipvs.Mover. It includes the translations of other programs.
func (b *Balancer) Offer(a netip.Addr) (list []ipvs.Connection, err error) {
	err = conntrack.With(func(t *conntrack.Table) error {
		entries, err := t.List(a)
		for _, e := range entries {
			if e.To.Addr() != a || e.Backend.Addr() == a {
				continue
			}
			list = append(list, e.Connection)
			if e.Strict && e.Phase != ipvs.Closed {
				err = cmp.Or(err, t.Update(e))
			}
		}
		return err
	})
	return list, err
}

// Share implements ipvs.Mover.
func (b *Balancer) Share(list []ipvs.Connection, from, to ipvs.EntryNode) ([]ipvs.Connection, error) {
	return conntrack.Each(list, func(t *conntrack.Table, c ipvs.Connection) (bool, error) {
		e, ok := entered(t, c, from, to)
		switch {
		case e.Phase == ipvs.Closed:
			return false, nil
		case ok && from.Here():
			return t.Add(shared(tunnelled(c, to)))
		case ok && to.Here():
			return true, t.Update(e)
		}
		return ok, nil
	})
}

// Adopt implements ipvs.Mover.
func (b *Balancer) Adopt(list []ipvs.Connection, _ int) ([]ipvs.Connection, error) {
	b.mu.Lock()
	state := b.state
	b.mu.Unlock()
	if state == nil {
		return nil, nil
	}
	serving := state.Serving()
	return conntrack.Each(list, func(t *conntrack.Table, c ipvs.Connection) (bool, error) {
		if _, _, ok := serving(c.Translation); !ok {
			return false, nil
		}
		e := conntrack.Entry{Connection: c}
		if here, ok := t.Get(c.Protocol, c.Source, c.Backend); ok {
			e.Source = here.Source
			e = shared(e)
		}
		return t.Add(e)
	})
}

// Follow implements ipvs.Mover.
func (b *Balancer) Follow(list []ipvs.Connection, from, to ipvs.EntryNode) ([]ipvs.Connection, error) {
	return conntrack.Each(list, func(t *conntrack.Table, c ipvs.Connection) (bool, error) {
		e, ok := entered(t, c, from, to)
		c.Phase = max(c.Phase, e.Phase)
		switch {
		case !ok:
			return false, nil
		case from.Here():
			return true, swap(t, tunnelled(c, to), oneWay(e, 0)) // until Forget
		case to.Here():
			adopted, ok := t.Get(c.Protocol, c.Client, c.To)
			if !ok || adopted.Backend != e.Backend || adopted.Source != e.Source {
				return false, nil
			}
			c.Source = e.Source
			return true, swap(t, conntrack.Entry{Connection: c}, oneWay(e, followedTime))
		}
		e.Mark = to.Mark
		return true, t.Update(e)
	})
}

// Forget implements ipvs.Mover.
func (b *Balancer) Forget(list []ipvs.Connection) error { return conntrack.Forget(list) }

// boundBit is the bit that the overlay clears in the mark of a connection whose entry node has been down, see bridge.DeleteUp.
const boundBit = 0x01000000

// entered returns the entry for the responses of a connection that has entered at from. A UDP flow follows its client to the next node by itself.
func entered(t *conntrack.Table, c ipvs.Connection, from, to ipvs.EntryNode) (conntrack.Entry, bool) {
	if !from.Here() && from.Mark == 0 || !to.Here() && to.Mark == 0 {
		return conntrack.Entry{}, false
	}
	if from.Here() {
		e, ok := t.Get(c.Protocol, c.Client, c.To)
		return e, ok && !e.OneWay && e.Translation == c.Translation
	}
	e, ok := t.Get(c.Protocol, c.Source, c.Backend)
	return e, ok && !e.OneWay && (e.Mark|boundBit == from.Mark || c.Protocol == ipvs.UDP && !to.Here() && e.Mark == to.Mark)
}

// tunnelled returns the entry for packets that another node has translated.
func tunnelled(c ipvs.Connection, by ipvs.EntryNode) conntrack.Entry {
	c.Client, c.To = c.Source, c.Backend
	return conntrack.Entry{Connection: c, Mark: by.Mark}
}

func oneWay(e conntrack.Entry, lifetime time.Duration) conntrack.Entry {
	e.OneWay, e.Lifetime = true, lifetime
	return e
}

// swap gives the responses to next. The former entry stays for packets that are on their way.
func swap(t *conntrack.Table, next, former conntrack.Entry) error {
	if err := t.Replace(next); err != nil || former.Phase != ipvs.Open {
		return err
	}
	return t.Replace(former)
}
