// Package conntable manages the connection tracking tables that the load balancer and network policy keep in eBPF maps.
//
// The eBPF programs add and update the entries, and this package is their counterpart in user space. [Limit] sets the size of a table, and
// [Table] reads its counters. A periodic sweep removes dead entries, and [Schedule] decides when it runs. During a sweep, [Proof] finds the
// connections whose container or socket no longer exists.
//
// The types and constants of this package must match those in overlay/datapath/bpf/stage/table.h and tcp.h. DESIGN.md explains the design.
package conntable

import (
	"errors"
	"fmt"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"
)

// Limit is the number of connections at which a table refuses new ones. Its queue comes on top.
type Limit uint32

// The range of limits that users may choose.
const (
	MinLimit Limit = 1 << 10
	MaxLimit Limit = 1 << 25
)

const (
	maxQueue   = 1 << 15
	maxReserve = 1 << 13
	// The default capacities are powers of two, to which the kernel rounds up the number of buckets.
	minCapacity, maxCapacity = 1 << 17, 1 << 20
	// memoryPerConnection is less than 16 KiB, because Linux reports less memory than a machine has.
	memoryPerConnection = 12 << 10
)

// SmallestDefault is the default limit of a machine with 2 GiB or less.
const SmallestDefault Limit = minCapacity - maxQueue

// DefaultLimit returns the limit for this machine.
func DefaultLimit() Limit {
	var info unix.Sysinfo_t
	_ = unix.Sysinfo(&info) // it fails only for a bad pointer
	return LimitFor(info.Totalram * uint64(info.Unit))
}

// LimitFor returns the default limit for a machine with so many bytes of memory.
func LimitFor(memory uint64) Limit {
	capacity := uint64(minCapacity)
	for capacity < maxCapacity && 2*capacity*memoryPerConnection <= memory {
		capacity *= 2
	}
	return Limit(capacity - maxQueue)
}

// Queue returns the length of the queue.
func (l Limit) Queue() uint32 { return min(uint32(l+1)/2, maxQueue) }

// Reserve returns the number of connections that clients outside cannot have.
func (l Limit) Reserve() uint32 { return min(uint32(l)/16, maxReserve) }

// Capacity returns the number of connections in a full table with a full queue.
func (l Limit) Capacity() uint32 { return uint32(l) + l.Queue() }

// Apply sets the sizes of the table in spec. A connection has at most so many entries.
func (l Limit) Apply(spec *ebpf.CollectionSpec, entries uint32) error {
	spec.Maps["flows"].MaxEntries = entries * l.Capacity()
	if spec.Maps["queue"] == nil { // these programs only read the table
		return nil
	}
	spec.Maps["queue"].MaxEntries = l.Queue()
	err := errors.Join(
		spec.Variables["connections"].Set(uint32(l)),
		spec.Variables["reserved_connections"].Set(l.Reserve()),
		spec.Variables["queue_size"].Set(l.Queue()),
	)
	if err != nil {
		return fmt.Errorf("set size of connection table: %w", err)
	}
	return nil
}
