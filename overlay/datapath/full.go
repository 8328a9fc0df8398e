package datapath

import (
	"errors"
	"fmt"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"
)

// FullError means that a map of the data path is full. Existing entries keep working. Destinations without an
// entry are unreachable until space is freed.
type FullError struct {
	Map string
	// Capacity is the maximum number of entries.
	Capacity int
	Err      error
}

func (e *FullError) Error() string {
	return fmt.Sprintf("map %s of the overlay is full: it holds all %d entries that it can, %s", e.Map, e.Capacity, remedy(e.Map))
}

// Unwrap returns the kernel's error.
func (e *FullError) Unwrap() error { return e.Err }

// remedy says what a map's entries are, and how a node can have fewer.
func remedy(table string) string {
	switch table {
	case "endpoints", "policy addresses":
		return "one for each address of the tasks on the networks that this node has a part in; keep this node off some of them by constraints, or run fewer tasks on them"
	case "subnets":
		return "one for each subnet of the networks that this node has a part in; keep it off some of them by constraints"
	case "ifaces":
		return "one for each network of each container here; run fewer containers on this node"
	case "policy rules", "policy ranges":
		return "for the rules that concern the containers here; use fewer rules and ranges, or run fewer services on this node"
	case "policy grants":
		return "for the addresses that the containers here have resolved; use fewer rules with DNS names"
	}
	return "one for each other node; the swarm has more nodes than that"
}

// full returns a FullError if err says that the map is full (E2BIG for hash tables, ENOSPC for tries), and err
// otherwise.
func full(name string, m *ebpf.Map, err error) error {
	if errors.Is(err, unix.E2BIG) || errors.Is(err, unix.ENOSPC) {
		return &FullError{Map: name, Capacity: int(m.MaxEntries()), Err: err}
	}
	return err
}
