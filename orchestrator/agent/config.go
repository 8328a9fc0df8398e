package agent

import (
	"cmp"
	"context"
	"log/slog"
	"net/netip"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// Config configures an Agent. Fields without a default must be set.
type Config struct {
	NodeID string
	// DataAddr is the address that peers send overlay traffic to.
	DataAddr netip.Addr
	// Resumed and Moved are those of protocol.SessionRequest, until the first session. With Moved, no task starts before that session,
	// since the machine may be a clone.
	Resumed, Moved bool
	// Direct reports whether this node accepts overlay packets without encapsulation.
	Direct bool
	// Keys, if set, returns the node's keys for encrypted packets, newest first. After a change
	// of the keys, call Announce.
	Keys func() []protocol.EncryptionKey
	// Reach returns the fields NAT and Unreached of protocol.SessionRequest. It is optional.
	Reach func() (nat protocol.NAT, unreached bool)
	// PolicyError returns why the node fails to enforce network policy, or nil. It is optional.
	PolicyError func() error
	// ProxyBehind returns Ack.ProxyBehind. It is optional.
	ProxyBehind func() bool
	// Reporters run during each session.
	Reporters []Reporter
	// Managers are the managers known at the start. The session updates them.
	Managers []swarm.Peer
	// SaveManagers, if set, is called with each new list of managers.
	SaveManagers func([]swarm.Peer)
	// Client connects to the managers. Remote returns one.
	Client    Client
	Runner    Runner
	Engine    Engine
	Dataplane Dataplane
	// Guard may be nil if no task is fenced.
	Guard Guard
	// Volumes may be nil if no volume moves to or from this node.
	Volumes Volumes
	// Views, if set, is called with each new view before Dataplane. It must not block.
	Views func(View)
	// Tunnels, if set, is called when managers ask the node to open tunnels to them. It must
	// not block.
	Tunnels func([]protocol.Tunnel)
	// Trust, if set, is called with the requirements for this node's certificate. It must not
	// block.
	Trust func(protocol.Trust)
	// StateDir is the directory for the file of assignments. If it is empty, nothing is saved.
	StateDir string
	Logger   *slog.Logger

	// Backoff is the delay between attempts after a failure. Default 100 ms to 2 s.
	Backoff tick.Backoff
	// PullBackoff is the delay between attempts to pull an image while its registry is
	// unavailable. Default 1 s to 16 s.
	PullBackoff tick.Backoff
	// PullTimeout limits the attempts to reach a registry that does not respond, from the first failure on.
	// Default 15 s. An update that pauses on failure waits this long.
	PullTimeout time.Duration
	// AckPeriod is the longest time between acknowledgements, less a random part of up to a
	// quarter. By default it follows the managers' heartbeat period (protocol.AckPeriod).
	AckPeriod time.Duration
	// DrainTimeout limits how long a task waits for other nodes to stop sending connections to
	// it. Default 2.5 s.
	DrainTimeout time.Duration
	// ReadyTimeout limits how long a task waits for the data plane before it starts. Default 30
	// s.
	ReadyTimeout time.Duration
	// StaleTimeout is how long the agent rejects assignments that are older than those it has
	// seen. Default 30 s.
	StaleTimeout time.Duration
	// ManagerTimeout limits how long a shutdown waits for the managers to learn of it, and at
	// the end to learn that the tasks have ended. Default 5 s.
	ManagerTimeout time.Duration
	// MoveTimeout limits how long a shutdown waits for the managers to end the node's tasks,
	// whose replacements may have to run first. Default 30 s.
	MoveTimeout time.Duration
	// CallTimeout limits a call to a manager. Default 5 s.
	CallTimeout time.Duration
	// Now returns the time for task statuses. Default time.Now.
	Now func() time.Time
}

func (c Config) withDefaults() Config {
	c.Backoff = cmp.Or(c.Backoff, DefaultBackoff())
	c.PullBackoff = cmp.Or(c.PullBackoff, tick.Backoff{Min: time.Second, Max: 16 * time.Second, Jitter: true})
	c.PullTimeout = cmp.Or(c.PullTimeout, 15*time.Second)
	c.DrainTimeout = cmp.Or(c.DrainTimeout, 2500*time.Millisecond)
	c.ReadyTimeout = cmp.Or(c.ReadyTimeout, 30*time.Second)
	c.StaleTimeout = cmp.Or(c.StaleTimeout, 30*time.Second)
	c.ManagerTimeout = cmp.Or(c.ManagerTimeout, 5*time.Second)
	c.MoveTimeout = cmp.Or(c.MoveTimeout, 30*time.Second)
	c.CallTimeout = cmp.Or(c.CallTimeout, 5*time.Second)
	if c.Now == nil {
		c.Now = time.Now
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c
}

// DefaultBackoff returns the default of Config.Backoff.
func DefaultBackoff() tick.Backoff {
	return tick.Backoff{Min: 100 * time.Millisecond, Max: 2 * time.Second, Jitter: true}
}

// Reporter sends reports to the manager of one session, until ctx ends. An error ends the session.
type Reporter func(ctx context.Context, call func(path string, report any) error) error
