package alerts

import (
	"context"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/meshd/meshd/meshd/features/alerts/send"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Target is the part of send.Target that a Notifier needs.
type Target interface {
	Send(context.Context, send.Message) error
	Ping(context.Context) error
	Pause() time.Duration
}

// Raft is the part of *consensus.Node that a Notifier needs.
type Raft interface {
	Leader() (nodeID, addr string)
	Members() []consensus.Member
	Trouble() error
	Snapshot() error
}

// Config configures a Notifier.
type Config struct {
	NodeID string
	Store  *store.Store
	Raft   Raft
	// Caller calls other managers, and Nodes reads the logs of tasks.
	Caller rpc.Caller
	Nodes  http.RoundTripper
	// File keeps what this manager has reported without a leader.
	File string
	// Open returns the target of a channel. The default is send.Parse.
	Open func(url string) (Target, error)
	Log  *slog.Logger
}

// settleTime is how long the list may be out of date after a time without a leader. Nodes return, and inherited problems close.
const settleTime = 30 * time.Second

// Notifier sends the messages of one manager.
type Notifier struct {
	cfg Config
	// restored has the channels of the snapshot with which this manager has started.
	restored []*store.Channel
	// settled is the Unix time before which this manager, as the leader, does not rely on the list.
	settled atomic.Int64
	// reporting is set while this manager is the one that reports an outage.
	reporting atomic.Bool
}

// New returns a Notifier. Raft must have restored its snapshot.
func New(cfg Config) *Notifier {
	if cfg.Open == nil {
		cfg.Open = func(url string) (Target, error) { return send.Parse(url) }
	}
	n := &Notifier{cfg: cfg, restored: channelsOf(cfg.Store)}
	if len(n.restored) > 0 {
		n.settled.Store(time.Now().Add(settleTime).Unix())
	}
	return n
}

// Lead sends messages and heartbeats for one term as leader.
func (n *Notifier) Lead(ctx context.Context, term store.Proposer) error {
	if n.cfg.Store.Await(ctx, hasChannels) == nil {
		runLoop(ctx, n.cfg, term, time.Unix(n.settled.Load(), 0))
	}
	return nil
}

func hasChannels(v *store.View) bool { return len(v.Channels()) > 0 }

func channelsOf(s *store.Store) (all []*store.Channel) {
	s.View(func(v *store.View) { all = v.Channels() })
	return all
}
