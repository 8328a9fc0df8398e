// Package object models the overlay's kernel state as a set of objects, such as devices, routes, rules, eBPF programs
// and map entries. Package overlay decides which objects are desired, and lists them in a [Set].
//
// [Kernel.Read] returns the current objects. [Diff] computes the changes from those to the desired ones, in a safe
// order, and [Kernel.Do] applies each change.
package object

import "slices"

// Key identifies one of the overlay's objects in the kernel. Its dynamic type
// says which kind it is. The comment of each kind gives the type of its values.
type Key interface {
	// rank says when the object is created; objects are removed in reverse order.
	rank() rank
	// put creates the object or replaces its value.
	put(k *Kernel, value any) error
	// remove deletes the object, which has this value. A missing object is no error.
	remove(k *Kernel, value any) error
	describe() (kind, name string)
}

// Set maps objects to their values.
type Set map[Key]any

// Present is the value of objects that have no other.
type Present struct{}

// Op is a change of one object: put it with a value, or remove it.
type Op struct {
	Object Key
	Value  any
	Remove bool
}

// Rank returns the rank of the object.
func (o Op) Rank() rank { return o.Object.rank() }

// Describe returns the kind of an object, which Repairs counts by, and a name for logs.
func Describe(o Key) (kind, name string) { return o.describe() }

// rank orders the creation of objects. The objects that a packet passes first are created last, so that the rest
// of its path already exists.
type rank int

const (
	rankTransit rank = iota
	rankSysctl
	rankDevice
	rankGateway
	LastDeviceRank = rankGateway
	rankSettings   = iota
	rankSelf
	rankPort
	rankEgressNeighbour
	rankEgressRoute
	rankEgressTable
	rankEdge
	rankIsolated
	rankSource
	rankNoARP
	rankSubnet
	rankEncrypted
	rankCipher
	rankEndpoint
	rankIface
	rankPeer
	rankOnLink
	rankOutput
	rankSwitches
	rankDirect
	rankTunnelMTU
	rankSlot
	rankHook
	rankScrubbed // a container's interface must have our programs before it gets such packets
	rankNeighbour
	rankRoute
	rankInsideRoute
	rankHop
	rankRule
	rankArrive
	rankNode
	rankMetadata // before containers reach the outside
	rankMasquerade
	rankUntracked
	rankAccept
	rankUserCall // the new rule matches the former marks too
	rankOpen
	rankNodePorts
	rankOpenFor
	rankOpening
	rankAdmit
	rankMTU
	LastRank = rankMTU
)

// Diff returns the changes after which the current objects of ranks first to last are
// the wanted ones: all additions and changes in rank order, then the removals in reverse order.
func Diff(want, current Set, first, last rank) []Op {
	var puts, removals []Op
	for o, v := range want {
		if r := o.rank(); r < first || r > last {
			continue
		}
		if have, ok := current[o]; !ok || have != v {
			puts = append(puts, Op{Object: o, Value: v})
		}
	}
	for o, v := range current {
		if r := o.rank(); r < first || r > last {
			continue
		}
		if _, ok := want[o]; !ok && !permanent(o) {
			removals = append(removals, Op{Object: o, Value: v, Remove: true})
		}
	}
	slices.SortStableFunc(puts, func(a, b Op) int { return int(a.Object.rank() - b.Object.rank()) })
	slices.SortStableFunc(removals, func(a, b Op) int { return int(b.Object.rank() - a.Object.rank()) })
	return append(puts, removals...)
}

// permanent reports whether an object is never removed: sysctls, since other programs may rely on them
// by now, and the slots of the program array, which no packet reaches without the other objects.
func permanent(o Key) bool {
	switch o.(type) {
	case Sysctl, Slot:
		return true
	}
	return false
}

// SplitRemovals separates the removals of a diff from what comes before them.
func SplitRemovals(ops []Op) (puts, removals []Op) {
	i := slices.IndexFunc(ops, func(o Op) bool { return o.Remove })
	if i < 0 {
		return ops, nil
	}
	return ops[:i], ops[i:]
}

// ContainsAll reports whether current has all objects of want, with the same values.
func ContainsAll(current, want Set) bool {
	for o, v := range want {
		if current[o] != v {
			return false
		}
	}
	return true
}
