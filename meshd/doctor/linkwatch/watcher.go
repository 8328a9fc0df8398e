// Package linkwatch continuously probes the network paths from this node to the other nodes, and detects broken ones.
//
// Every ten seconds, a [Watcher] sends a few probes to the next four peers, so the cost does not grow with the cluster. A lost probe does
// not prove a fault, because the peer may be busy or may run no responder. The node therefore examines that link. It sends probes for three
// seconds, and asks the peer through a manager to do the same (witness.go). The peer's reply proves that its responder was running all that
// time, and shows in which direction packets are lost.
//
// A link counts as broken after three examinations in a row have found a fault. The Watcher probes broken links in every round, and one
// examination without a fault marks a link as working again.
package linkwatch

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
)

const (
	// interval is the time between two turns. The daemon wakes up then anyway; see package tick.
	interval = 10 * time.Second
	// visitsPerTurn is the number of plain links, and of encrypted ones, that a turn visits besides the broken ones.
	visitsPerTurn = 4
	// maxTroubled limits the links that are broken, or have failed their last examination. It covers a cluster of 25 nodes.
	maxTroubled = 24
	// confirmInterval is the least time between two examinations of a broken link.
	confirmInterval = time.Minute
)

// Overlay is implemented by overlay.Overlay.
type Overlay interface {
	Links() []overlay.UsedLink
	Probe(context.Context, overlay.ProbePlan) (map[overlay.Link]overlay.ProbeResult, error)
	UsableMTU(context.Context, overlay.Link) (int, error)
}

// Config configures a Watcher.
type Config struct {
	Overlay Overlay
	// Cluster returns the ID of this node, and all nodes.
	Cluster func() (self string, nodes []protocol.Node)
	// Ask has a peer probe this node, and returns what has arrived there. See AskManager.
	Ask    func(context.Context, Question) (overlay.Arrival, error)
	Logger *slog.Logger
}

// Watcher keeps the state of this node's links.
type Watcher struct {
	cfg Config

	mu    sync.Mutex
	links map[Question]*link
	// queue has all links, in the order of their next visit.
	queue []*link
	// credit is the number of links that may still get a first examination. Each turn adds one. That limits the requests to managers
	// while many peers have no responder.
	credit int
}

// New returns a Watcher that knows no link yet.
func New(cfg Config) *Watcher {
	return &Watcher{cfg: cfg, links: map[Question]*link{}, credit: maxTroubled}
}

// Run probes the links until ctx ends, and then forgets them.
func (w *Watcher) Run(ctx context.Context) {
	for again := true; again; again = tick.Wait(ctx, interval) {
		w.turn(ctx)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.links)
	w.queue = nil
}

func (w *Watcher) turn(ctx context.Context) {
	due := w.nextVisits()
	results, err := w.visit(ctx, due)
	if err != nil {
		w.cfg.Logger.Debug("cannot probe other nodes", "error", err)
		return
	}
	var examinations sync.WaitGroup
	for _, l := range w.noteVisits(due, results) {
		examinations.Go(func() { w.noteExamination(l, w.examine(ctx, l)) })
	}
	examinations.Wait()
}

// nextVisits brings the links up to date, and returns those that a turn visits.
func (w *Watcher) nextVisits() (due []overlay.UsedLink) {
	used, absent := w.cfg.Overlay.Links(), w.absentNodes()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.credit = min(w.credit+1, maxTroubled)
	w.updateLinks(used, absent)
	var next, others []*link
	visits := map[bool]int{} // by link.Encrypted
	for _, l := range w.queue {
		switch {
		case l.unused > 0 || absent[l.ID]:
		case l.troubled():
			due = append(due, l.UsedLink)
		case visits[l.Encrypted] < visitsPerTurn:
			visits[l.Encrypted]++
			due, next = append(due, l.UsedLink), append(next, l)
			continue
		}
		others = append(others, l)
	}
	w.queue = append(others, next...)
	return due
}

// absentNodes returns the IDs of the nodes whose meshd the managers miss.
func (w *Watcher) absentNodes() map[string]bool {
	absent := map[string]bool{}
	_, nodes := w.cfg.Cluster()
	for _, n := range nodes {
		if n.Down || n.Stopping {
			absent[n.ID] = true
		}
	}
	return absent
}

// updateLinks adds new links, and removes those that have not been used for some turns. w.mu is held.
func (w *Watcher) updateLinks(used []overlay.UsedLink, absent map[string]bool) {
	const keptTurns = 3 // after a start, the links of Resume come with the managers' state
	for _, l := range w.queue {
		l.unused++
	}
	for _, u := range used {
		l := w.linkFor(questionAbout(u))
		l.UsedLink, l.unused = u, 0
		if absent[u.ID] {
			l.forget()
		}
	}
	w.queue = slices.DeleteFunc(w.queue, func(l *link) bool {
		if l.unused > keptTurns {
			delete(w.links, questionAbout(l.UsedLink))
		}
		return l.unused > keptTurns
	})
}

// linkFor returns the link to a peer. A new one gets a random place in the queue, so that not all nodes visit a new node at once.
// w.mu is held.
func (w *Watcher) linkFor(q Question) *link {
	if w.links[q] == nil {
		l := &link{state: report.LinkUnmeasured, unused: 1}
		l.ID, l.Encrypted = q.Peer, q.Encrypted
		w.links[q], w.queue = l, slices.Insert(w.queue, rand.IntN(len(w.queue)+1), l)
	}
	return w.links[q]
}

// noteVisits records the results of a turn's visits, and returns the links that need an examination.
func (w *Watcher) noteVisits(visited []overlay.UsedLink, results map[overlay.Link]overlay.ProbeResult) (doubtful []overlay.UsedLink) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var suspects, broken []*link
	room := maxTroubled
	for _, u := range visited {
		l, result := w.links[questionAbout(u)], results[u.Link]
		l.noteProbes(result)
		if l.troubled() {
			room--
		}
		switch {
		case l.state == report.LinkBroken && !result.Complete:
			broken = append(broken, l)
		case l.troubled():
			doubtful = append(doubtful, u)
		case result.Complete:
			l.works()
		default:
			suspects = append(suspects, l)
		}
	}
	suspects = leastRecent(suspects, min(w.credit, room))
	w.credit -= len(suspects)
	broken = slices.DeleteFunc(broken, func(l *link) bool { return time.Since(l.examined) < confirmInterval })
	for _, l := range append(suspects, leastRecent(broken, 1)...) {
		doubtful = append(doubtful, l.UsedLink)
	}
	return doubtful
}

// leastRecent returns up to n links, beginning with the one whose last examination is longest ago.
func leastRecent(links []*link, n int) []*link {
	slices.SortStableFunc(links, func(a, b *link) int { return a.examined.Compare(b.examined) })
	return links[:min(len(links), max(n, 0))]
}

func (w *Watcher) noteExamination(u overlay.UsedLink, e examination) {
	if e.err != nil {
		w.cfg.Logger.Debug("cannot examine the path to another node", "peer", u.Peer, "error", e.err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	l := w.links[questionAbout(u)]
	before := l.state
	l.noteExamination(e)
	switch {
	case l.state == before:
	case l.state == report.LinkBroken:
		w.cfg.Logger.Warn("path to another node is broken", "peer", u.Peer, "encrypted", u.Encrypted, "fault", l.fault.Kind)
	case before == report.LinkBroken:
		w.cfg.Logger.Info("path to another node is no longer broken", "peer", u.Peer, "encrypted", u.Encrypted, "state", l.state)
	}
}

// Resume continues with a fault that an earlier daemon has found, so that a restart is no all-clear.
func (w *Watcher) Resume(peer string, f doctor.LinkFault) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if l := w.linkFor(Question{peer, f.Encrypted}); l.state == report.LinkUnmeasured {
		l.state, l.fault = report.LinkBroken, f
	}
}

// Faults returns a fault for each peer with a broken link, by its ID.
func (w *Watcher) Faults() map[string]doctor.LinkFault {
	w.mu.Lock()
	defer w.mu.Unlock()
	faults := map[string]doctor.LinkFault{}
	for _, l := range w.queue {
		if _, known := faults[l.ID]; l.state == report.LinkBroken && (!known || !l.Encrypted) {
			faults[l.ID] = l.fault
		}
	}
	return faults
}

// Peers describes all links, sorted by the names of their peers.
func (w *Watcher) Peers() []report.Peer {
	used, names := w.cfg.Overlay.Links(), w.names()
	peers := make([]report.Peer, len(used))
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, u := range used {
		peers[i] = report.Peer{Node: u.ID, Hostname: names.hostnames[u.ID], Addr: u.Peer, Path: pathOf(u), State: report.LinkUnmeasured}
		if l := w.links[questionAbout(u)]; l != nil {
			l.describe(&peers[i], names)
		}
	}
	slices.SortStableFunc(peers, func(a, b report.Peer) int { return cmp.Compare(names.of(a.Node), names.of(b.Node)) })
	return peers
}

func pathOf(u overlay.UsedLink) string {
	switch u.Transport {
	case overlay.TransportDirect:
		return "direct"
	case overlay.TransportWireGuard:
		return "encrypted"
	default:
		return "tunnel"
	}
}

// names has the names of the nodes for users.
type names struct {
	self      string
	hostnames map[string]string
}

func (w *Watcher) names() names {
	self, nodes := w.cfg.Cluster()
	all := names{self, make(map[string]string, len(nodes))}
	for _, n := range nodes {
		all.hostnames[n.ID] = n.Hostname
	}
	return all
}

func (n names) of(id string) string { return cmp.Or(n.hostnames[id], id) }

func (n names) explain(f doctor.LinkFault, peer string) doctor.Finding {
	return f.Finding(n.of(n.self), n.of(peer))
}
