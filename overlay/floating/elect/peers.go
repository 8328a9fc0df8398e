package elect

// peer is the last note of another node.
type peer struct {
	note
	age ticks
}

// peers are the other candidates and holders of an address, by node ID.
type peers map[string]*peer

// age returns the time since a node's last note.
func (ps peers) age(node string) ticks {
	if p := ps[node]; p != nil {
		return p.age
	}
	return -never
}

// in reports whether a node has said within a time that it is in a phase.
func (ps peers) in(node string, ph phase, within ticks) bool {
	return ps.age(node) <= within && ps[node].Phase == ph
}

// any reports whether a note of at most some age matches.
func (ps peers) any(within ticks, match func(note) bool) bool {
	for _, p := range ps {
		if p.age <= within && match(p.note) {
			return true
		}
	}
	return false
}

// silence returns the time since any node's last note.
func (ps peers) silence() ticks {
	least := -never
	for _, p := range ps {
		least = min(least, p.age)
	}
	return least
}

// absent returns how many of the nodes have sent no note within a time.
func (ps peers) absent(nodes []string, within ticks) int {
	n := 0
	for _, id := range nodes {
		if ps.age(id) > within {
			n++
		}
	}
	return n
}

// majority reports whether this node and those that it has heard within a time are more than the absent ones.
func (ps peers) majority(others []string, within ticks) bool {
	return 2*ps.absent(others, within) <= len(others)
}
