package datapath

// The flags of bpf/exit.h.
const ifaceEgress, endpointEgress = 0x100, 0x100

// WithEgress returns i for a container with a fixed address for outgoing traffic.
func (i Iface) WithEgress() Iface {
	i.Flags |= ifaceEgress
	return i
}

// WithEgress returns e for such a container of another node, whose packets may leave through this node.
func (e Endpoint) WithEgress() Endpoint {
	e.Flags |= endpointEgress
	return e
}
