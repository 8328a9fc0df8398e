package gossip

import (
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/memberlist"
)

// roster is a memberlist whose members are safe to read. Memberlist's own Members returns pointers to nodes that it goes on changing,
// so roster keeps the copies that eventDelegate makes under memberlist's locks.
type roster struct {
	*memberlist.Memberlist

	mu   sync.Mutex
	live map[string]*memberlist.Node
}

// Members returns the live members.
func (r *roster) Members() []*memberlist.Node {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Values(r.live))
}

func (r *roster) put(n memberlist.Node) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.live[n.Name] = &n
}

func (r *roster) remove(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.live, name)
}
