package dataplane

import (
	"maps"
	"net/netip"
	"reflect"
	"slices"

	"github.com/meshd/meshd/meshd/plan"
)

// floatingState is the data plane's part in floating addresses.
type floatingState struct {
	// interfaces and holders are as in plan.Input.
	interfaces []plan.Interface
	holders    map[netip.Addr]string
	// served are the addresses that the kernel accepts clients for. known is set once this daemon has tried to apply a view.
	served []netip.Addr
	known  bool
}

// SetFloating opens the published ports and routes on these floating addresses.
func (d *Dataplane) SetFloating(interfaces []plan.Interface) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !reflect.DeepEqual(d.floating.interfaces, interfaces) {
		d.floating.interfaces = interfaces
		d.applySoon()
	}
}

// SetHolders says which node has each floating address. The caller must not modify holders afterwards.
func (d *Dataplane) SetHolders(holders map[netip.Addr]string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !maps.Equal(d.floating.holders, holders) {
		d.floating.holders = holders
		d.applySoon()
	}
}

// Serves reports whether the node is ready for the clients of an address. That is not known while the kernel has the state of an
// earlier daemon.
func (d *Dataplane) Serves(a netip.Addr) (serves, known bool) {
	f := d.currentFloating()
	return slices.Contains(f.served, a), f.known
}

func (d *Dataplane) currentFloating() floatingState {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.floating
}

// setServed records whether the kernel holds the ingress network of a plan.
func (d *Dataplane) setServed(out plan.Output, applied bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.floating.served, d.floating.known = nil, true
	if applied {
		d.floating.served = out.IPVS.NodeAddrs
	}
}
