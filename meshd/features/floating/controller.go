package floating

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/floating"
	"github.com/meshd/meshd/overlay/floating/announce"
	"github.com/meshd/meshd/overlay/floating/elect"
)

// Dataplane serves the clients of the addresses; see dataplane.Dataplane.
type Dataplane interface {
	SetFloating([]plan.Interface)
	SetHolders(map[netip.Addr]string)
	SetMoved([]netip.Addr)
	Serves(netip.Addr) (serves, known bool)
}

// Carrier keeps connections open while an address is handed over.
type Carrier interface {
	Prepare(ctx context.Context, a netip.Addr, from string) error
	Take(a netip.Addr)
	Release(a netip.Addr, to string)
	Draining(a netip.Addr) bool
	Abort(a netip.Addr)
}

// Machine has what does not depend on the cluster. With the zero value, a node leaves the kernel alone and holds no address.
type Machine struct {
	// Follows is that of handover.Config.
	Follows func(port uint16) bool
	// File and MovesFile, which is the Carrier's, must survive a restart of the daemon, but not of the machine.
	File, MovesFile string
	Balancer        ipvs.Mover
	Hooks           HookDir
	Dataplane       Dataplane
	Cluster         *node.Current
}

// Config configures a Controller.
type Config struct {
	Machine
	NodeID string
	// Peers and Connected are as in elect.Config.
	Peers     elect.Peers
	Connected func() bool
	// Carrier is optional.
	Carrier Carrier
	Logger  *slog.Logger
}

// Controller runs the floating addresses of a node. Without any, it has no goroutine, timer or socket.
//
//	GOROUTINE  OWNS                             ENDS
//	loop       the file, repairs, the statuses  with the last address, or stop
//	elector    see package elect                with stop
//	watcher    notifications of the kernel      with the loop
type Controller struct {
	cfg     Config
	host    *announce.Host
	elector *elect.Elector
	wake    *tick.Demand

	mu sync.Mutex
	// view is the newest state from managers, and addrs are the addresses that the loop has taken from it.
	view   view
	addrs  []floating.Address
	states []elect.State
	// local is replaced as a whole.
	local    map[string]local // by ID
	statuses []floating.Status
	changed  chan struct{}
}

// view is the part of an agent.View that the election needs.
type view struct {
	Addresses  []floating.Address
	Nodes      []protocol.Node
	GossipKeys [][]byte
	Encryption protocol.Encryption
}

// local is what the node itself knows about an address.
type local struct {
	// Device is set once the node has been a candidate. The data plane accepts the address from then on, since connections may outlast that.
	Device string
	// Served says that the data plane has accepted it. The kernel still does after a restart of the daemon, or a failed change.
	Served bool
	// hookErr is why the hook cannot run.
	hookErr error
}

// NewController returns a Controller with the addresses of an earlier daemon. It changes nothing in the kernel before Start.
func NewController(cfg Config) *Controller {
	k := &Controller{cfg: cfg, host: announce.NewHost(cfg.NodeID), wake: tick.NewDemand(), changed: make(chan struct{})}
	k.elector = elect.New(elect.Config{
		NodeID: cfg.NodeID, Link: link{k}, Peers: cfg.Peers, Connected: cfg.Connected, Earlier: k.restore(), Changed: k.elected, Logger: cfg.Logger,
	})
	return k
}

// Gossip returns the last known nodes and keys. After a restart, they let the node take part in elections without a manager.
func (k *Controller) Gossip() agent.View {
	k.mu.Lock()
	defer k.mu.Unlock()
	return agent.View{Nodes: k.view.Nodes, GossipKeys: k.view.GossipKeys, Encryption: k.view.Encryption}
}

// Learn takes the addresses from a view that a manager has sent. It does not block.
func (k *Controller) Learn(v agent.View) {
	var next view
	if len(v.Settings.Floating) > 0 && k.cfg.Dataplane != nil {
		next = view{v.Settings.Floating, v.Nodes, v.GossipKeys, v.Encryption}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(next.Addresses)+len(k.view.Addresses) > 0 {
		k.view = next
		k.Wake()
	}
}

// Wake makes the loop reconcile all addresses, for example because the Carrier has finished draining.
func (k *Controller) Wake() { k.wake.Wake() }

// elected passes new holders on at once, since the loop may be waiting for the kernel.
func (k *Controller) elected(states []elect.State) {
	k.mu.Lock()
	k.states = states
	holders := k.holders()
	k.mu.Unlock()
	k.cfg.Dataplane.SetHolders(holders)
	k.Wake()
}

// holders returns the known holder of each address. The caller holds mu.
func (k *Controller) holders() map[netip.Addr]string {
	out := map[netip.Addr]string{}
	for _, a := range k.addrs {
		if node := stateOf(k.states, a.ID).Claim.Node; node != "" {
			out[a.Addr] = node
		}
	}
	return out
}

func stateOf(states []elect.State, id string) elect.State {
	if i := slices.IndexFunc(states, func(s elect.State) bool { return s.ID == id }); i >= 0 {
		return states[i]
	}
	return elect.State{}
}

// Locate returns an address with its holder and the index of its device on this node. Each is zero if it is not known.
func (k *Controller) Locate(addr netip.Addr) (a floating.Address, holder string, ifindex int) {
	k.mu.Lock()
	if i := slices.IndexFunc(k.addrs, func(a floating.Address) bool { return a.Addr == addr }); i >= 0 {
		a = k.addrs[i]
	}
	holder = stateOf(k.states, a.ID).Claim.Node
	k.mu.Unlock()
	place, _, _ := k.host.Locate(a.ID)
	return a, holder, place.Device.Index
}

// Statuses returns what the node says about each address, and a channel that is closed when that changes.
func (k *Controller) Statuses() ([]floating.Status, <-chan struct{}) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.statuses, k.changed
}

// report adds to the states of the election what only the node knows. A removed address stays until it is released.
func (k *Controller) report(states []elect.State, locals map[string]local) {
	var statuses []floating.Status
	for _, s := range states {
		if l, ok := locals[s.ID]; ok {
			_, mode, err := k.host.Locate(s.ID)
			if s.Holds = s.Holds && err == nil; err == nil && !s.Holds {
				err = l.hookErr
			}
			if s.Draining = mode == announce.Silent; err != nil {
				s.Problem, s.InUse = err.Error(), errors.Is(err, announce.ErrConfigured)
			}
		}
		statuses = append(statuses, s.Status)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if !slices.Equal(statuses, k.statuses) {
		close(k.changed)
		k.statuses, k.changed = statuses, make(chan struct{})
	}
}

// A shutdown waits shutdownTime for the handovers, or longer for a slow hook, and then as long for the last connections. Their resets
// get abortTime. The unit meshd-shutdown allows for all that.
const shutdownTime, abortTime = 35 * time.Second, 3 * time.Second

// HandOver gives the addresses to other nodes before a shutdown. The result waits for the connections that end on this node, and resets
// those that last too long.
func (k *Controller) HandOver(ctx context.Context) (await func()) {
	k.mu.Lock()
	addrs, limit := k.addrs, shutdownTime
	k.mu.Unlock()
	for _, a := range addrs {
		limit = max(limit, shutdownTime+a.HookDelay())
	}
	leaving, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	k.elector.Leave(leaving)
	end := time.Now().Add(shutdownTime)
	return func() {
		k.awaitDrains(ctx, end)
		for _, a := range addrs {
			if k.draining(a.Addr) {
				k.cfg.Carrier.Abort(a.Addr)
			}
		}
		k.awaitDrains(context.WithoutCancel(ctx), time.Now().Add(abortTime))
	}
}

func (k *Controller) awaitDrains(ctx context.Context, end time.Time) {
	for k.anyDraining() && time.Now().Before(end) && tick.Sleep(ctx, drainCheck) {
	}
}

func (k *Controller) anyDraining() bool {
	k.mu.Lock()
	addrs := k.addrs
	k.mu.Unlock()
	return slices.ContainsFunc(addrs, func(a floating.Address) bool {
		_, mode, _ := k.host.Locate(a.ID)
		return mode == announce.Silent
	})
}
