// Package nftset adds and deletes any number of elements of an nftables set.
//
// The library github.com/google/nftables puts all elements into one netlink attribute, which is limited to 64 KiB. This package splits them
// into several messages of the same transaction.
package nftset

import (
	"fmt"
	"slices"
	"sync"

	"github.com/google/nftables"
)

// perMessage leaves 160 bytes for each element.
const perMessage = 400

// numbering guards the global counter from which the library takes the IDs of sets.
var numbering sync.Mutex

// Create adds a new set with its elements to a transaction.
func Create(c *nftables.Conn, s *nftables.Set, list []nftables.SetElement) error {
	numbering.Lock()
	err := c.AddSet(s, nil)
	numbering.Unlock()
	if err != nil {
		return fmt.Errorf("nftables: set %s: %w", s.Name, err)
	}
	return Add(c, s, list)
}

// Add adds new elements to a transaction.
func Add(c *nftables.Conn, s *nftables.Set, list []nftables.SetElement) error {
	return inParts(c.SetAddElements, s, list)
}

// Delete adds the deletion of elements to a transaction.
func Delete(c *nftables.Conn, s *nftables.Set, list []nftables.SetElement) error {
	return inParts(c.SetDeleteElements, s, list)
}

func inParts(do func(*nftables.Set, []nftables.SetElement) error, s *nftables.Set, list []nftables.SetElement) error {
	for part := range slices.Chunk(list, perMessage) {
		if err := do(s, part); err != nil {
			return fmt.Errorf("nftables: set %s: %w", s.Name, err)
		}
	}
	return nil
}
