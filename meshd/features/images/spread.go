package images

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// fanOut is the number of nodes that one node serves at a time. An image reaches 1,000 nodes in five steps.
	fanOut = 3
	// peersBeforePull is the number of nodes that may fail before a node turns to the registry.
	peersBeforePull = 3
	// A transfer is forgotten after transferLease without a heartbeat.
	transferLease = 10 * time.Second
	// maxTransferWait is how long one transfer can make other nodes wait. Nodes give up stalled transfers sooner, but they may lie.
	maxTransferWait = 5 * time.Minute
)

// download is a running transfer of an image to a node.
type download struct {
	source       string
	began, heard time.Time
}

// spread tracks the way of one image to the nodes.
type spread struct {
	image     sources.Name
	holders   map[string]bool
	transfers map[string]download // by receiver
	// failedPulls has the nodes whose pull has failed since the last success. Each lets another node pull at the same time, so that they do
	// not wait for a dead registry one after the other.
	failedPulls map[string]bool
	// read is when holders was last completed from the tasks, and used is the time of the last request.
	read, used time.Time
	// turns wakes waiting requests, one for each value.
	turns chan struct{}
}

func newSpread(image sources.Name) *spread {
	return &spread{
		image: image, holders: map[string]bool{}, transfers: map[string]download{}, failedPulls: map[string]bool{},
		turns: make(chan struct{}, 4*fanOut),
	}
}

// refresh adds the holders that the store knows, and drops the transfers of dead nodes.
func (s *spread) refresh(v *store.View) {
	if o := v.Image(s.image.Key()); o != nil {
		for _, id := range o.Holders {
			s.holders[id] = true
		}
	}
	if time.Since(s.read) < time.Second {
		return
	}
	s.read = time.Now()
	for id, has := range sources.TaskNodes(v, s.image) {
		if has {
			s.holders[id] = true
		}
	}
	maps.DeleteFunc(s.transfers, func(id string, t download) bool {
		return time.Since(t.heard) > transferLease || !sources.Serves(v.Node(id))
	})
}

// busy records that a node begins or continues a transfer.
func (s *spread) busy(node, source string) {
	t, ok := s.transfers[node]
	if !ok {
		t.began = time.Now()
	}
	t.source, t.heard = source, time.Now()
	s.transfers[node] = t
}

// end records the end of a node's transfer, if it has one, and wakes as many nodes as can go on.
func (s *spread) end(node string, success bool) {
	t, running := s.transfers[node]
	delete(s.transfers, node)
	switch {
	case success:
		s.holders[node] = true
		clear(s.failedPulls)
	case !running:
		return
	case t.source == sources.Registry:
		s.failedPulls[node] = true
	}
	for range fanOut + 1 {
		select {
		case s.turns <- struct{}{}:
		default:
		}
	}
}

// locate tells a node what to try next, and records the transfer.
func (s *spread) locate(v *store.View, n *store.Node, req protocol.ImageRequest) protocol.ImageReply {
	if t := s.transfers[n.ID]; slices.Contains(req.Failed, t.source) {
		delete(s.holders, t.source) // it may have removed the image
	}
	s.end(n.ID, false)
	s.refresh(v)
	delete(s.holders, n.ID)
	stored := v.Image(s.image.Key())
	local := stored != nil
	mayPull := !local && !req.PullFailed
	// A registry may have got a local image since it was pinned. The search for lost copies never ends, so it does not ask there.
	mayPullLast := local && sources.HasTask(v, n.ID, s.image)
	// A registry's digest may stand for several platforms, of which each node has only its own.
	suits := func(peer *store.Node) bool {
		_, lacks := s.transfers[peer.ID]
		return peer.ID != n.ID && !lacks && sources.Serves(peer) && !slices.Contains(req.Failed, peer.ID) &&
			(local || peer.Description.Platform == n.Description.Platform)
	}
	peer, load := s.leastBusy(v, suits)
	if local && len(req.Failed) >= peersBeforePull { // the nodes that keep copies take the place of the registry
		if keeper, busy := s.leastBusy(v, func(p *store.Node) bool { return slices.Contains(stored.Holders, p.ID) && suits(p) }); keeper != nil {
			peer, load = keeper, busy
		}
	}
	switch {
	case mayPull && len(req.Failed) >= peersBeforePull:
		return s.pull(v, n, false)
	case peer != nil && load < fanOut:
		return s.fetch(n, peer)
	case peer != nil:
		return protocol.ImageReply{Wait: "waiting for other nodes, which get it first"}
	case mayPull:
		return s.pull(v, n, true)
	}
	// A node may have the image without a task, for example because a user has pulled it there.
	others := slices.DeleteFunc(v.Nodes(), func(peer *store.Node) bool { return !suits(peer) })
	switch {
	case mayPullLast && (len(others) == 0 || len(req.Failed) == protocol.MaxImageSources-1):
		s.busy(n.ID, sources.Registry)
		return protocol.ImageReply{Pull: true, Guess: true}
	case len(others) == 0:
		return protocol.ImageReply{}
	}
	return s.fetch(n, others[rand.IntN(len(others))])
}

// leastBusy returns the suitable holder that serves the fewest nodes, and their number. It returns nil if there is none.
func (s *spread) leastBusy(v *store.View, suits func(*store.Node) bool) (best *store.Node, least int) {
	load := map[string]int{}
	for _, t := range s.transfers {
		if time.Since(t.began) < maxTransferWait {
			load[t.source]++
		}
	}
	for id := range s.holders {
		if n := v.Node(id); n != nil && (best == nil || load[id] < least) && suits(n) {
			best, least = n, load[id]
		}
	}
	return best, least
}

func (s *spread) fetch(n, peer *store.Node) protocol.ImageReply {
	s.busy(n.ID, peer.ID)
	return protocol.ImageReply{
		Source: protocol.ImageSource{NodeID: peer.ID, Hostname: peer.Hostname()}, Guess: !s.holders[peer.ID],
	}
}

// pull lets a node pull, unless it can wait for others of its platform that do.
func (s *spread) pull(v *store.View, n *store.Node, mayWait bool) protocol.ImageReply {
	var pullers []string
	for id, t := range s.transfers {
		if p := v.Node(id); p != nil && t.source == sources.Registry && time.Since(t.began) < maxTransferWait &&
			p.Description.Platform == n.Description.Platform {
			pullers = append(pullers, p.Hostname())
		}
	}
	if mayWait && len(pullers) > len(s.failedPulls) {
		return protocol.ImageReply{Wait: "waiting for " + slices.Min(pullers) + ", which pulls it from the registry"}
	}
	s.busy(n.ID, sources.Registry)
	return protocol.ImageReply{Pull: true}
}
