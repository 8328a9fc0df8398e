package conditions

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/store"
)

// Peers is implemented by gossip.Gossip.
type Peers interface {
	Down() map[string]bool
	Doubted() map[string]bool
	GivenUp(id string) bool
	Reach(ctx context.Context, id string) bool
}

// Links is implemented by linkwatch.Watcher.
type Links interface {
	Faults() map[string]doctor.LinkFault
	Resume(peer string, f doctor.LinkFault)
}

// maxLinks limits the broken links that a node reports.
const maxLinks = 8

// sampleLinks finds the nodes that have not responded at two looks, although the managers hear them. Gossip drops its suspicion after a
// while if third nodes vouch for them, so they are asked here until they respond.
func (m *monitor) sampleLinks(ctx context.Context) {
	before := m.silent
	for _, c := range m.had(store.LinkBroken) {
		if c.Error == "" {
			before = append(before, c.Name)
		}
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

// samplePaths adds the faults that probes have found on the paths to nodes that respond.
func (m *monitor) samplePaths() {
	reported := map[string]bool{}
	for _, c := range m.had(store.LinkBroken) {
		if f := doctor.DecodeLinkFault(c.Error); m.samples == 0 && f.Kind != "" {
			m.Links.Resume(c.Name, f)
		}
		reported[c.Name] = true
	}
	faults := m.Links.Faults()
	var kept, added []string // each change of the selection would be a write
	for _, id := range slices.Sorted(maps.Keys(faults)) {
		switch {
		case slices.ContainsFunc(m.found, func(c store.Condition) bool { return c.Type == store.LinkBroken && c.Name == id }):
		case reported[id]:
			kept = append(kept, id)
		default:
			added = append(added, id)
		}
	}
	peers := append(kept, added...)
	for _, id := range peers[:min(len(peers), maxLinks)] {
		m.add(store.Condition{Type: store.LinkBroken, Name: id, Error: faults[id].Encode()})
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
