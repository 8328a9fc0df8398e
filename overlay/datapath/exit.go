package datapath

// The flags of bpf/exit.h.
const ifaceExit, endpointExit = 0x100, 0x100

// WithExit returns i for a container with a fixed address for outgoing traffic.
func (i Iface) WithExit() Iface {
	i.Flags |= ifaceExit
	return i
}

// WithExit returns e for such a container of another node, whose packets may leave through this node.
func (e Endpoint) WithExit() Endpoint {
	e.Flags |= endpointExit
	return e
}
