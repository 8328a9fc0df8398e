package ebpf

import (
	"maps"

	"github.com/meshd/meshd/ipvs"
)

// group is struct group of bpf/desired.h.
type group struct {
	ID   uint32
	Port port
	_    uint16
}

func groupOf(s ipvs.Service) group {
	g := group{ID: s.AffinityGroup}
	if len(s.Backends) > 0 {
		g.Port = portOf(s.Backends[0].Port)
	}
	return g
}

// putGroup writes the entry of a service with affinity, and removes that of any other.
func (t *table) putGroup(e entry) error {
	if e.Affinity == 0 {
		return ignoreMissing(t.maps.Groups.Delete(e.id.ID))
	}
	return put(t.maps.Groups, e.id.ID, groupOf(e.Service))
}

// readGroups reads the groups of services with affinity. Their backends must have been read.
func (t *table) readGroups(err *error) {
	var found map[uint32]group
	for key, e := range t.held {
		if e.Affinity == 0 {
			continue
		}
		if found == nil {
			found = maps.Collect(all[uint32, group](t.maps.Groups, err))
		}
		g, ok := found[e.id.ID]
		e.AffinityGroup = g.ID
		e.broken = !ok || g != groupOf(e.Service)
		t.held[key] = e
	}
}
