package conditions

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/meshd/meshd/orchestrator/store"
)

// Peers is implemented by gossip.Gossip.
type Peers interface {
	Down() map[string]bool
	Doubted() map[string]bool
	GivenUp(id string) bool
	Reach(ctx context.Context, id string) bool
}

// maxLinks limits the broken links that a node reports.
const maxLinks = 8

// lookAtLinks finds the nodes that have not responded at two looks, although the managers hear them. Gossip drops its suspicion after a
// while if third nodes vouch for them, so they are asked here until they respond.
func (m *monitor) lookAtLinks(ctx context.Context) {
	if m.Peers == nil {
		return
	}
	before := m.silent
	for _, c := range m.had(store.LinkBroken) {
		before = append(before, c.Name)
	}
	suspects := slices.Concat(before, slices.Collect(maps.Keys(m.Peers.Down())), slices.Collect(maps.Keys(m.Peers.Doubted())))
	suspects = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(suspects))), m.Peers.GivenUp)
	m.silent = m.unreached(ctx, suspects[:min(len(suspects), maxLinks)])
	for _, id := range m.silent {
		if slices.Contains(before, id) {
			m.add(store.Condition{Type: store.LinkBroken, Name: id})
		}
	}
}

func (m *monitor) unreached(ctx context.Context, nodes []string) []string {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var asking sync.WaitGroup
	for i, id := range nodes {
		asking.Go(func() {
			if m.Peers.Reach(ctx, id) {
				nodes[i] = ""
			}
		})
	}
	asking.Wait()
	return slices.DeleteFunc(nodes, func(id string) bool { return id == "" })
}
