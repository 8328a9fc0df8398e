package overlay

import (
	"fmt"
	"slices"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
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

// diff returns the changes after which the current objects of ranks first to last are
// the wanted ones: all additions and changes in rank order, then the removals in reverse order.
func diff(want, current objects, first, last rank) []op {
	var puts, removals []op
	for o, v := range want {
		if r := o.rank(); r < first || r > last {
			continue
		}
		if have, ok := current[o]; !ok || have != v {
			puts = append(puts, op{object: o, value: v})
		}
	}
	for o, v := range current {
		if r := o.rank(); r < first || r > last {
			continue
		}
		if _, ok := want[o]; !ok && !permanent(o) {
			removals = append(removals, op{object: o, value: v, remove: true})
		}
	}
	slices.SortStableFunc(puts, func(a, b op) int { return int(a.object.rank() - b.object.rank()) })
	slices.SortStableFunc(removals, func(a, b op) int { return int(b.object.rank() - a.object.rank()) })
	return append(puts, removals...)
}

// permanent reports whether an object is never removed: sysctls, since other programs may rely on them
// by now, and the slots of the program array, which no packet reaches without the other objects.
func permanent(o object) bool {
	switch o.(type) {
	case sysctlObject, slotObject:
		return true
	}
	return false
}

// splitRemovals separates the removals of a diff from what comes before them.
func splitRemovals(ops []op) (puts, removals []op) {
	i := slices.IndexFunc(ops, func(o op) bool { return o.remove })
	if i < 0 {
		return ops, nil
	}
	return ops[:i], ops[i:]
}

// withoutState keeps the changes that are safe after a restart, before the desired state is
// known: additions for containers of this node, and removals for those that are gone. Everything
// else stays as the previous process left it.
func withoutState(ops []op, current objects) []op {
	return slices.DeleteFunc(ops, func(o op) bool {
		if o.remove {
			return !followsFromPorts(o.object, o.value)
		}
		switch object := o.object.(type) {
		case ifaceObject, routeObject, hopObject, edgeObject, vxlanObject: // part of their values comes from the state, and would be lost
			return current[o.object] != nil
		case isolateObject: // a container that was there before stays as it was
			return current[hopTo(object.addr)] != nil
		case mtuObject, tunnelMTUObject: // depend on the peers
			return true
		default:
			return false
		}
	})
}

// followsFromPorts reports whether an object exists for a container of this node,
// so that its removal does not depend on the desired state.
func followsFromPorts(o object, value any) bool {
	switch o := o.(type) {
	case portObject, ifaceObject, neighbourObject, routeObject, mtuObject, sourceObject, noARPObject:
		return true
	case hopObject:
		h, ok := value.(link.Hop)
		return ok && h.Ifindex != 0 && !h.Node.IsValid() && !h.Sealed
	case endpointObject:
		e, ok := value.(datapath.Endpoint)
		return ok && e.Local()
	case hookObject:
		return o.hook.Program == datapath.Container || o.hook.Program == datapath.Stack
	default:
		return false
	}
}

// drifted returns the objects that are not as we left them. Without an earlier
// reading nothing has drifted: what a previous process left is adopted.
func drifted(before, after objects) map[object]bool {
	out := map[object]bool{}
	if before == nil {
		return out
	}
	for o, v := range before {
		if after[o] != v {
			out[o] = true
		}
	}
	for o := range after {
		if _, known := before[o]; !known {
			out[o] = true
		}
	}
	return out
}

// containsAll reports whether current has all objects of want, with the same values.
func containsAll(current, want objects) bool {
	for o, v := range want {
		if current[o] != v {
			return false
		}
	}
	return true
}

// failed returns the error for a change that failed with err.
func (o op) failed(current objects, err error) error {
	err = &ObjectError{o.difference(current), err}
	switch object := o.object.(type) {
	case subnetObject:
		return &NetworkError{o.value.(uint32), err}
	case endpointObject:
		return &NetworkError{object.key.VNI, err}
	case ifaceObject:
		return &NetworkError{o.value.(datapath.Iface).VNI, err}
	}
	return err
}

// difference describes what a change is for.
func (o op) difference(current objects) Difference {
	const nothing = "nothing"
	d := Difference{Want: nothing, Have: nothing}
	d.Kind, d.What = o.object.describe()
	if have, ok := current[o.object]; ok {
		d.Have = describeValue(have)
	}
	if !o.remove {
		d.Want = describeValue(o.value)
	}
	return d
}

func describeValue(v any) string {
	switch v := v.(type) {
	case present:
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
