package overlay

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/object"
)

// Difference is an object in the kernel that differs from the desired state.
type Difference struct {
	// Kind is the object's kind, as Repairs counts them, and What its name.
	Kind, What string
	// Want and Have are descriptions for people. A missing object is "nothing".
	Want, Have string
}

// ObjectError reports that a difference remains, because changing the object failed.
type ObjectError struct {
	Difference
	Err error
}

func (e *ObjectError) Error() string { return e.What + ": " + e.Err.Error() }

// Unwrap returns the error of the kernel interface.
func (e *ObjectError) Unwrap() error { return e.Err }

// NetworkError is an error that concerns one network only. The other networks work.
type NetworkError struct {
	VNI uint32
	Err error
}

func (e *NetworkError) Error() string { return e.Err.Error() }

// Unwrap returns the error without the network.
func (e *NetworkError) Unwrap() error { return e.Err }

// withoutState keeps the changes that are safe after a restart, before the desired state is
// known: additions for containers of this node, and removals for those that are gone. Everything
// else stays as the previous process left it.
func withoutState(ops []object.Op, current object.Set) []object.Op {
	return slices.DeleteFunc(ops, func(o object.Op) bool {
		if o.Remove {
			return !followsFromPorts(o.Object, o.Value)
		}
		switch obj := o.Object.(type) {
		case object.Iface, object.Route, object.Hop, object.Edge, object.VXLAN: // part of their values comes from the state, and would be lost
			return current[o.Object] != nil
		case object.Isolate: // a container that was there before stays as it was
			return current[object.HopTo(obj.Addr)] != nil
		case object.MTU, object.TunnelMTU: // depend on the peers
			return true
		default:
			return false
		}
	})
}

// followsFromPorts reports whether an object exists for a container of this node,
// so that its removal does not depend on the desired state.
func followsFromPorts(o object.Key, value any) bool {
	switch o := o.(type) {
	case object.Port, object.Iface, object.Neighbour, object.Route, object.MTU, object.Source, object.NoARP:
		return true
	case object.Hop:
		h, ok := value.(link.Hop)
		return ok && h.Ifindex != 0 && !h.Node.IsValid() && !h.Sealed
	case object.Endpoint:
		e, ok := value.(datapath.Endpoint)
		return ok && e.Local()
	case object.Hook:
		return o.Hook.Program == datapath.Container || o.Hook.Program == datapath.Stack
	default:
		return false
	}
}

// failure returns the error for a change that failed with err.
func failure(o object.Op, current object.Set, err error) error {
	err = &ObjectError{differenceOf(o, current), err}
	switch obj := o.Object.(type) {
	case object.Subnet:
		return &NetworkError{o.Value.(uint32), err}
	case object.Endpoint:
		return &NetworkError{obj.Key.VNI, err}
	case object.Iface:
		return &NetworkError{o.Value.(datapath.Iface).VNI, err}
	}
	return err
}

// differenceOf describes what a change is for.
func differenceOf(o object.Op, current object.Set) Difference {
	const nothing = "nothing"
	d := Difference{Want: nothing, Have: nothing}
	d.Kind, d.What = object.Describe(o.Object)
	if have, ok := current[o.Object]; ok {
		d.Have = describeValue(have)
	}
	if !o.Remove {
		d.Want = describeValue(o.Value)
	}
	return d
}

func describeValue(v any) string {
	switch v := v.(type) {
	case object.Present:
		return "there"
	case datapath.Endpoint:
		switch {
		case v.Local():
			return fmt.Sprintf("device %d of this node", v.Ifindex)
		case v.Node != datapath.Addr{}:
			return "node " + v.Node.Netip().String()
		}
		return "this node itself"
	case datapath.Iface:
		text := fmt.Sprintf("%s %s on network %d", v.Addr4.Netip(), formatMAC(v.MAC), v.VNI)
		if v.IsInternal() {
			text += ", no egress"
		}
		return text
	case object.PeerFlags:
		return map[bool]string{false: "there", true: "there, encrypted"}[uint32(v)&datapath.PeerEncrypt != 0]
	case datapath.Addr:
		return v.Netip().String()
	case datapath.MAC:
		return formatMAC(v)
	case link.Route:
		return fmt.Sprintf("device %d from %s", v.Ifindex, v.Source)
	case link.VXLAN:
		return fmt.Sprintf("UDP port %d", v.Port)
	case uint32:
		return fmt.Sprintf("network %d", v)
	}
	return fmt.Sprint(v)
}

func formatMAC(m datapath.MAC) string {
	return fmt.Sprintf("%02x:%02x:%02x:%02x:%02x:%02x", m[0], m[1], m[2], m[3], m[4], m[5])
}

// undoesRange reports whether a change is due only to a state without ranges, as there is after a restart.
func undoesRange(o object.Op, current object.Set, running map[string]port) bool {
	second := func(a netip.Addr, is func(port) bool) bool {
		return o.Remove && slices.ContainsFunc(slices.Collect(maps.Values(running)), func(p port) bool { return is(p) && !p.hasAddr(a) })
	}
	switch obj := o.Object.(type) {
	case object.Endpoint:
		e, _ := o.Value.(datapath.Endpoint)
		return !o.Remove && current[obj] == e.BesideRouter() || second(obj.Key.Addr.Netip(), func(p port) bool { return p.ifindex == int(e.Ifindex) })
	case object.Hop:
		h, _ := o.Value.(link.Hop)
		return link.IsRangeTable(obj.Key.Table) || second(obj.Key.To.Addr(), func(p port) bool { return p.ifindex == h.Ifindex })
	case object.Source:
		return second(obj.Source.Addr, func(p port) bool { return link.HostName(p.ID) == obj.Source.Device })
	}
	return false
}
