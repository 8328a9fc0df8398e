package alerts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

const (
	pathStatus = "/v1/outage"
	// electionGrace is how long there may be no leader before that is an outage. A channel's Wait begins then.
	electionGrace = 15 * time.Second
)

// status is what a manager tells those that have no leader.
type status struct{ HasLeader, HasChannels, Reporting bool }

// Register adds the route by which managers agree on the one that reports an outage.
func (n *Notifier) Register(r rpc.Router) {
	r.Handle(pathStatus, rpc.Handler(func(context.Context, struct{}) (status, error) {
		return status{n.leader() != "", len(channelsOf(n.cfg.Store)) > 0, n.reporting.Load()}, nil
	}), certs.RoleManager)
}

// leader returns the ID of the leader, or "" if there is none that can write.
func (n *Notifier) leader() string {
	if id, _ := n.cfg.Raft.Leader(); id != n.cfg.NodeID || n.cfg.Raft.Trouble() == nil {
		return id
	}
	return ""
}

// Run reports the times in which this manager has no leader, until ctx is done.
func (n *Notifier) Run(ctx context.Context) error {
	inSnapshot := n.restored
	own := &ownStore{cfg: n.cfg, store: store.New()}
	var running sync.WaitGroup
	defer running.Wait()
	start := sync.OnceFunc(func() {
		cfg := n.cfg
		cfg.Store = own.store
		running.Go(func() { runLoop(ctx, cfg, own, time.Now().Add(electionGrace)) })
	})
	n.reporting.Store(own.load())
	var lost time.Time
	for (len(inSnapshot) > 0 || n.cfg.Store.Await(ctx, hasChannels) == nil) && tick.Wait(ctx, poll) {
		// A manager that starts without a quorum knows only its snapshot, since nobody tells it which entries are committed.
		channels := channelsOf(n.cfg.Store)
		if !slices.EqualFunc(channels, inSnapshot, func(a, b *store.Channel) bool { return a.ID == b.ID }) && n.cfg.Raft.Snapshot() == nil {
			inSnapshot = channels
		}
		var outage *store.Problem
		if leader := n.leader(); leader != "" {
			if lost = (time.Time{}); leader != n.cfg.NodeID {
				n.settled.Store(0)
			}
		} else if lost = cmp.Or(lost, time.Now()); time.Since(lost) >= electionGrace || n.reporting.Load() {
			n.settled.Store(time.Now().Add(settleTime).Unix())
			outage = n.outage(ctx, lost)
		}
		if ctx.Err() == nil && own.set(ctx, channels, outage) == nil {
			n.reporting.Store(outage != nil)
			start()
		}
	}
	return nil
}

// outage returns the problem that there is no leader, or nil if it is not for this manager to report. Among those that reach each other,
// that is for the one that has begun, or else for the one with the lowest ID.
func (n *Notifier) outage(ctx context.Context, since time.Time) *store.Problem {
	others := slices.DeleteFunc(n.cfg.Raft.Members(), func(m consensus.Member) bool { return m.ID == n.cfg.NodeID })
	ask := func(ctx context.Context, m consensus.Member) (s status, err error) {
		err = n.cfg.Caller.Call(ctx, m.Addr, pathStatus, struct{}{}, &s)
		return s, err
	}
	var silent []string
	yield := false
	rpc.AskAll(ctx, others, rpc.Fanout{Total: poll}, ask, func(i int, s status, err error) {
		switch {
		case s.HasLeader, errdefs.IsPermissionDenied(err): // the cluster continues without this manager
			yield = true
		case err != nil:
			silent = append(silent, n.name(others[i].ID, others[i].Addr))
		case s.Reporting, s.HasChannels && others[i].ID < n.cfg.NodeID:
			yield = yield || !n.reporting.Load()
		}
	})
	if yield {
		return nil
	}
	p := &store.Problem{
		ID: check.ID(store.KindCluster, store.ClusterID, "quorum", catalog.NoLeader), Subject: check.OfCluster(),
		Check: "quorum", Reason: catalog.NoLeader, Severity: store.SeverityError, Since: since.UTC(),
		Cause:  fmt.Sprintf("the manager %s has no quorum, so it cannot replace tasks or report other problems", n.name(n.cfg.NodeID, n.cfg.NodeID)),
		Advice: "check that the managers run, reach each other and have free disk space; `meshctl doctor` on one of them says more",
	}
	if slices.Sort(silent); len(silent) > 0 {
		p.Cause += "; it does not reach " + strings.Join(silent, ", ")
	}
	if err := n.cfg.Raft.Trouble(); err != nil {
		p.Cause += "; " + err.Error()
	}
	return p
}

// name returns the name of a node, or the fallback if this replica does not know it.
func (n *Notifier) name(id, fallback string) string {
	n.cfg.Store.View(func(v *store.View) {
		if node := v.Node(id); node != nil {
			fallback = check.OfNode(node).Name
		}
	})
	return fallback
}

// ownStore is a store that is not replicated. It has copies of the channels, and an outage as its only problem. The notices are also in a
// file, since the way out of an outage often includes a restart.
type ownStore struct {
	cfg    Config
	store  *store.Store
	loaded map[string]store.Channel // by ID
	mu     sync.Mutex               // held during Propose
}

// load reads the file, and reports whether an outage was open.
func (s *ownStore) load() (open bool) {
	_ = durable.ReadJSON(s.cfg.File, &s.loaded) // without it, a message may be repeated or an all-clear be missing
	for _, ch := range s.loaded {
		open = open || slices.ContainsFunc(ch.Notices, func(n store.Notice) bool { return !n.Closed })
	}
	return open
}

// set updates the channels and the outage, which may be nil.
func (s *ownStore) set(ctx context.Context, channels []*store.Channel, outage *store.Problem) error {
	var cluster *store.Cluster
	s.cfg.Store.View(func(v *store.View) { cluster = v.Cluster() })
	if s.store.Changed() == 0 { // messages name the cluster
		if err := store.Transact(ctx, s.store, s.store.Local(), func(tx *store.Tx) error { tx.Create(cluster); return nil }); err != nil {
			return err
		}
	}
	return store.Transact(ctx, s.store, s, func(tx *store.Tx) error {
		for _, old := range tx.Channels() {
			if !slices.ContainsFunc(channels, func(ch *store.Channel) bool { return ch.ID == old.ID }) {
				tx.Remove(old)
			}
		}
		for _, ch := range channels {
			if ch.Heartbeat == 0 && tx.Channel(ch.ID) == nil {
				own := s.loaded[ch.ID] // without Stack, because an outage affects all stacks
				own.ID, own.URL, own.Name, own.Wait, own.Interval, own.Repeat = ch.ID, ch.URL, ch.Name, ch.Wait, ch.Interval, ch.Repeat
				if tx.ChannelByName(ch.Name) == nil { // otherwise its name is free the next time
					tx.Create(&own)
				}
			}
		}
		switch old := tx.Problems(); {
		case outage == nil && len(old) > 0:
			tx.Remove(old[0])
		case outage != nil && (len(old) == 0 || old[0].Cause != outage.Cause):
			tx.Save(outage)
		}
		return nil
	})
}

// Propose implements store.Proposer. It succeeds without the file, since a disk that is full or hangs may be the cause of the outage.
func (s *ownStore) Propose(ctx context.Context, b store.Batch) (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	index, err := s.store.Local().Propose(ctx, b)
	if errors.Is(s.cfg.Raft.Trouble(), consensus.ErrStalled) {
		return index, err
	}
	state := map[string]store.Channel{} // without the URLs
	for _, ch := range channelsOf(s.store) {
		state[ch.ID] = store.Channel{Notices: ch.Notices, Sent: ch.Sent, Attempts: ch.Attempts, Next: ch.Next}
	}
	if err := durable.WriteJSON(s.cfg.File, state); err != nil {
		s.cfg.Log.Warn("state of messages not saved", "error", err)
	}
	return index, err
}
