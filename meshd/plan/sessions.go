package plan

import "github.com/meshd/meshd/ipvs"

// Each published port has a lookup table of its own, and the load balancer has about a million slots for all. It rewrites the tables of
// a service whenever its tasks change, with a system call for each slot.
const (
	// maxServiceSlots limits the slots for the UDP ports of one service, and maxHashSlots those of all services.
	maxServiceSlots, maxHashSlots = 1 << 13, 1 << 17
)

// hashSessions makes a hash choose the backend on the published UDP ports of one service, unless its labels choose another way. A node
// may evict the entry of a UDP flow, and the hash then finds the same backend again.
//
// The hash is consistent if its tables fit into room, which is a number of slots. hashSessions returns the room that is left.
func hashSessions(ports []ipvs.Service, room int) int {
	var hashed []*ipvs.Service
	needed := 0
	for i := range ports {
		if s := &ports[i]; s.Protocol == ipvs.UDP && s.Algorithm == "" && s.Affinity == 0 {
			s.Algorithm, s.Table = ipvs.Maglev, ipvs.TableFor(s.Backends)
			hashed, needed = append(hashed, s), needed+s.Table.Size()
		}
	}
	if needed <= min(room, maxServiceSlots) {
		return room - needed
	}
	for _, s := range hashed {
		s.Table = ipvs.NoTable
	}
	return room
}
