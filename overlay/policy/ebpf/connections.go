package ebpf

import (
	"errors"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/overlay/policy"
)

// Connections returns the connections whose packets pass because of their entries.
func (f *Filter) Connections() ([]policy.Connection, error) {
	if f.kernel == nil {
		return nil, nil
	}
	var connections []policy.Connection
	now := conntable.Now()
	err := f.kernel.flows.Each(func(k flowKey, v flow) {
		// The programs ignore an expired flow, but a TCP connection passes until it is swept.
		if v.Flags&flowEnded == 0 && (k.Protocol == unix.IPPROTO_TCP || !expired(k, v, now)) {
			connections = append(connections, k.connection(v.Flags&flowInbound != 0))
		}
	})
	return connections, err
}

// Track adds the connections that have no entry. It also works before the first Set.
func (f *Filter) Track(connections []policy.Connection) error {
	if len(connections) == 0 {
		return nil
	}
	if err := f.load(); err != nil {
		return err
	}
	now := conntable.Now()
	f.miscounted = true
	for _, c := range connections {
		k := keyOf(c)
		old, exists, err := f.kernel.flows.Get(k)
		if err == nil && (!exists || old.Flags&flowEnded != 0 || expired(k, old, now)) {
			err = f.kernel.flows.Put(k, flow{Flags: flowAssured | flag(c.Inbound, flowInbound), Seen: now})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// End resets TCP connections at their next packet, even if they were not tracked. A SYN, and any packet of another protocol, begins
// a new connection.
func (f *Filter) End(connections []policy.Connection) error {
	if f.kernel == nil || len(connections) == 0 {
		return nil
	}
	now := conntable.Now()
	f.miscounted = true
	for _, c := range connections {
		var err error
		if c.Protocol == policy.TCP {
			err = f.kernel.flows.Put(keyOf(c), flow{Flags: flowEnded, Seen: now, Tracking: conntable.Tracking{Account: conntable.Expiring}})
		} else {
			err = f.kernel.flows.Delete(keyOf(c))
		}
		if err != nil && !errors.Is(err, unix.E2BIG) { // without an entry, the rules decide about each packet
			return err
		}
	}
	awaitDecisions()
	return nil
}
