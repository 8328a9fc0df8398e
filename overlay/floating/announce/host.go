// Package announce adds floating IPs to this machine's interfaces, announces them on the link, and detects other
// machines that answer for them.
//
// The kernel answers for an address, so the address does not depend on the daemon. The package starts no goroutine.
// [Host.Sense] reads the sockets itself, so a delayed reader cannot be mistaken for a link on which no machine answers.
package announce

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/meshd/meshd/overlay/floating"
	"github.com/meshd/meshd/overlay/floating/elect"
	"github.com/meshd/meshd/overlay/link"
)

// Mode is what the kernel does with an address.
type Mode int

// The modes of an address.
const (
	Absent Mode = iota
	// Silent keeps the connections of an address, but hides it from the link.
	Silent
	Answering
)

// Host has the floating addresses of this machine.
type Host struct {
	self string
	// changing is held during changes of the kernel, which can be slow. It is taken before mu, and protects kernel.
	changing sync.Mutex
	kernel   kernel

	mu      sync.Mutex
	entries map[string]*entry // by ID
	sockets map[channel]*socket
	// macs are those of all devices. By default, each of them answers ARP for all addresses of the machine.
	macs map[mac]bool
}

// entry is the state of one address.
type entry struct {
	floating.Address
	token token
	place Place
	// problem is set if there is no place. failure is why the kernel has refused to keep the address.
	problem, failure error
	mode             Mode
	lasting          bool

	sensed                elect.Sense
	holder, gateway, next neighbour
	// announced is the time of the first announcement, and repeats are the delays from then to the remaining ones.
	announced time.Time
	repeats   []time.Duration
}

var (
	errUnknown    = errors.New("the address was removed")
	errUnsurveyed = errors.New("the interfaces cannot be read")
)

// NewHost returns a Host without addresses for the node with this ID.
func NewHost(self string) *Host { return &Host{self: self} }

// Set replaces the addresses. New ones start in the mode that adopted has for their ID. Refresh must follow.
func (h *Host) Set(addrs []floating.Address, adopted map[string]Mode) {
	h.mu.Lock()
	defer h.mu.Unlock()
	entries := map[string]*entry{}
	for _, a := range addrs {
		e := h.entries[a.ID]
		if e == nil {
			e = &entry{token: tokenOf(a.ID), mode: adopted[a.ID], problem: errUnsurveyed}
		}
		e.Address, entries[a.ID] = a, e
	}
	h.entries = entries
}

// Refresh reads the machine's interfaces and routes, and then calls Repair. Calls of Set, Refresh and Close must not overlap.
func (h *Host) Refresh() error {
	s, err := readSurvey()
	if err != nil {
		return err
	}
	h.mu.Lock()
	h.macs = map[mac]bool{}
	for _, d := range s.devices {
		h.macs[d.MAC] = true
	}
	for _, e := range h.entries {
		before := e.place.Device
		e.place, e.problem = s.place(e.Address, e.Last.Node != "" || e.mode != Absent)
		if before.Index != 0 && before.MAC != e.place.Device.MAC {
			h.announce(e)
		}
	}
	h.mu.Unlock()
	return errors.Join(h.listen(), h.Repair())
}

// listen opens the sockets that candidates and holders need, and closes the others.
func (h *Host) listen() error {
	wanted := map[channel][]netip.Addr{}
	h.mu.Lock()
	for _, e := range h.entries {
		if e.problem == nil && (e.mode != Absent || slices.Contains(e.Candidates, h.self)) {
			for _, c := range channels(e.place.Device.Index, e.Addr) {
				wanted[c] = append(wanted[c], e.Addr, e.place.gateway, e.place.hop)
			}
		}
	}
	h.mu.Unlock()
	var errs []error
	sockets := map[channel]*socket{}
	for c, about := range wanted {
		slices.SortFunc(about, netip.Addr.Compare)
		about = slices.DeleteFunc(slices.Compact(about), func(a netip.Addr) bool { return !a.IsValid() })
		if s := h.sockets[c]; s != nil {
			sockets[c], errs = s, append(errs, s.filter(about))
		} else if s, err := openSocket(c, about); err == nil {
			sockets[c] = s
		} else {
			errs = append(errs, err)
		}
	}
	h.replaceSockets(sockets)
	return errors.Join(errs...)
}

func (h *Host) replaceSockets(sockets map[channel]*socket) {
	h.mu.Lock()
	old := h.sockets
	h.sockets = sockets
	h.mu.Unlock()
	for c, s := range old {
		if sockets[c] == nil {
			s.close()
		}
	}
}

// Close closes the sockets. The kernel keeps the addresses.
func (h *Host) Close() { h.replaceSockets(nil) }

// Locate returns the place and the mode of an address, and why the machine cannot hold it now.
func (h *Host) Locate(id string) (Place, Mode, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	e := h.entries[id]
	if e == nil {
		return Place{}, Absent, errUnknown
	}
	return e.place, e.mode, e.check()
}

func (e *entry) check() error {
	if e.problem != nil {
		return e.problem
	}
	if ok, err := link.HasCarrier(e.place.Device.Name); err == nil && !ok {
		return fmt.Errorf("%s has no carrier", e.place.Device.Name)
	}
	return e.failure
}

// with calls f with the entry of an address, if there is one.
func (h *Host) with(id string, f func(*entry)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if e := h.entries[id]; e != nil {
		f(e)
	}
}

// Answer has the kernel answer for an address. It announces an address without a hook.
func (h *Host) Answer(a floating.Address) error {
	if _, _, err := h.Locate(a.ID); err != nil {
		return err
	}
	h.with(a.ID, func(e *entry) { e.mode = Answering })
	if err := h.apply(false)[a.Addr]; err != nil {
		return err
	}
	h.with(a.ID, h.announce)
	return nil
}

// Withdraw stops answering for an address. With keep, it becomes Silent.
func (h *Host) Withdraw(a floating.Address, keep bool) error {
	var was Mode
	h.with(a.ID, func(e *entry) {
		was, e.mode, e.repeats = e.mode, Absent, nil
		if keep && was != Absent {
			e.mode = Silent
		}
	})
	err := h.apply(false)[a.Addr]
	if err == nil && was == Answering {
		h.with(a.ID, h.redirect)
	}
	return err
}

// Retain says whether an address that the kernel answers for outlasts a dead daemon, and whether a Silent one is still needed. It reports
// whether Repair must follow.
func (h *Host) Retain(id string, lasting bool, needed func() bool) (changed bool) {
	_, mode, _ := h.Locate(id)
	drop := mode == Silent && !needed()
	h.with(id, func(e *entry) {
		changed, e.lasting = drop || e.mode == Answering && e.lasting != lasting, lasting
		if drop && e.mode == Silent {
			e.mode = Absent
		}
	})
	return changed
}

// Repair renews the addresses, and undoes the changes of other programs. It must be called at least every RenewEvery.
func (h *Host) Repair() error { return joined(h.apply(true)) }

// apply brings the kernel into the state of the entries, and returns the errors by address.
func (h *Host) apply(verify bool) map[netip.Addr]error {
	h.changing.Lock()
	defer h.changing.Unlock()
	want := map[netip.Addr]binding{}
	h.mu.Lock()
	for _, e := range h.entries {
		want[e.Addr] = e.binding()
	}
	h.mu.Unlock()
	added, errs := h.kernel.set(want, verify)
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, e := range h.entries {
		if e.failure = nil; e.mode == Answering && added[e.Addr] {
			if e.failure = errs[e.Addr]; verify {
				h.announce(e)
			}
		}
	}
	return errs
}

func (e *entry) binding() binding {
	switch {
	case e.mode == Absent || e.problem != nil:
		return binding{}
	case e.mode == Silent:
		return binding{link.Loopback, e.place.own, Lease}
	case e.lasting:
		return binding{e.place.Device.Index, e.place.own, link.Forever}
	}
	return binding{e.place.Device.Index, e.place.own, Lease}
}
