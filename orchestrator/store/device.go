package store

import (
	"cmp"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/floating"
)

// Kinds of Gateway and Device.
const (
	KindGateway Kind = "gateway"
	KindDevice  Kind = "device"
)

// Gateway exists while there are devices. Each change of their number updates it, so that two changes conflict.
type Gateway struct {
	swarm.Meta
	protocol.Gateway
	// Host is the endpoint of the first device, and the default for the others.
	Host string
	// Last is the offset of the newest device in the range. Addresses are reused as late as possible.
	Last int
}

// Kind implements Object.
func (*Gateway) Kind() Kind { return KindGateway }

// Key implements Object.
func (*Gateway) Key() string         { return ClusterID }
func (o *Gateway) meta() *swarm.Meta { return &o.Meta }
func (o *Gateway) clone() Object     { c := *o; return &c }

// Gateway returns the gateway, or nil if there is none.
func (v *View) Gateway() *Gateway { return gatewayTable.in(v).get(ClusterID) }

// Entries returns the nodes that are the entry of devices, or may become it.
func (v *View) Entries() (out []*Node) {
	var all []floating.Address
	for _, a := range v.Addresses() {
		all = append(all, a.Address)
	}
	for _, id := range cmp.Or(v.Gateway(), &Gateway{}).Entries(all) {
		if n := v.Node(id); n != nil && !slices.Contains(out, n) {
			out = append(out, n)
		}
	}
	return out
}

// Device is a WireGuard client. Nodes get the embedded part.
type Device struct {
	swarm.Meta
	protocol.Device
	// User has added it, and is "" for a client of the socket. Credentials has the IDs of what it ends with: that user's credential, and
	// the parents of that.
	User        string   `json:",omitempty"`
	Credentials []string `json:",omitempty"`
	// Requested is the expiry that the user asked for. Expires is sooner if a credential ends first. Old records lack it.
	Requested time.Time `json:",omitzero"`
}

// Kind implements Object.
func (*Device) Kind() Kind { return KindDevice }

// Key implements Object.
func (o *Device) Key() string       { return o.ID }
func (o *Device) meta() *swarm.Meta { return &o.Meta }
func (o *Device) clone() Object     { c := *o; return &c }

// DeviceByName returns a device, or nil if there is none.
func (v *View) DeviceByName(name string) *Device { return deviceTable.in(v).byName(name) }

// Devices returns all devices.
func (v *View) Devices() []*Device { return deviceTable.in(v).all() }

// RemoveDevices removes the devices that match and returns their names. The gateway goes with the last one.
func (t *Tx) RemoveDevices(match func(*Device) bool) (names []string) {
	all := t.Devices()
	for _, d := range all {
		if match(d) {
			t.Remove(d)
			names = append(names, d.Name)
		}
	}
	if g := t.Gateway(); g != nil && len(names) == len(all) {
		t.Remove(g)
	} else if g != nil && names != nil {
		t.Update(g)
	}
	return names
}
