package overlay

// object identifies one of the overlay's objects in the kernel. Its dynamic type
// says which kind it is. The kinds are in objects_datapath.go, objects_link.go
// and objects_nft.go, with the type of their values beside them.
type object interface {
	// rank says when the object is created; objects are removed in reverse order.
	rank() rank
	// put creates the object or replaces its value.
	put(k *linuxKernel, value any) error
	// remove deletes the object, which has this value. A missing object is no error.
	remove(k *linuxKernel, value any) error
	// describe returns the object's kind, which Repairs counts by, and a name for logs.
	describe() (kind, name string)
}

// objects maps objects to their values.
type objects map[object]any

// present is the value of objects that have no other.
type present struct{}

// op is a change of one object: put it with a value, or remove it.
type op struct {
	object object
	value  any
	remove bool
}

func (k *linuxKernel) do(o op) error {
	if o.remove {
		return o.object.remove(k, o.value)
	}
	return o.object.put(k, o.value)
}

// rank orders the creation of objects. The objects that a packet passes first are created last, so that the rest
// of its path already exists.
type rank int

const (
	rankTransit rank = iota
	rankSysctl
	rankDevice
	rankGateway
	lastDeviceRank = rankGateway
	rankSettings   = iota
	rankSelf
	rankPort
	rankExitNeighbour
	rankExitRoute
	rankExitTable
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
	rankNeighbour
	rankRoute
	rankInsideRoute
	rankHop
	rankRule
	rankArrive
	rankNode
	rankMasquerade
	rankUntracked
	rankAccept
	rankOpen
	rankNodePorts
	rankOpenFor
	rankOpening
	rankAdmit
	rankMTU
	lastRank = rankMTU
)
