package agent

import (
	"context"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Containers that were started by hand can join the cluster's networks. Attach requests their
// addresses from the managers before the engine creates the container. From then on,
// runAttachedReporter reports the containers that the engine has.

// AttachmentPlan holds what a container needs to join its networks.
type AttachmentPlan struct {
	protocol.AttachReply
	// Resolvers are the addresses of the node's DNS server if all requested networks are internal. The engine's DNS server must then
	// forward to it, because some versions forward queries from the host, so that they would carry data out.
	Resolvers []netip.Addr
	// Done must be called once the engine has connected the container, or has failed to.
	Done func()
}

// attachCalls tracks calls of Attach. No call begins while a report is being sent. Otherwise a
// manager could assign addresses to a container, receive the report without that container, and
// release them again.
type attachCalls struct {
	turn sync.Mutex
	last sentReport // guarded by turn

	mu    sync.Mutex
	count int
	// local counts the calls in progress by node-local network, whose containers do not exist
	// yet.
	local map[string]int
	// due gets a value when a call has ended or a session has begun.
	due chan struct{}
}

func newAttachCalls() *attachCalls {
	return &attachCalls{due: make(chan struct{}, 1), local: map[string]int{}}
}

func (a *attachCalls) begin() (done func()) {
	a.turn.Lock()
	defer a.turn.Unlock()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.count++
	a.last.settled = false // if the container is not created, the managers have to release its addresses
	return sync.OnceFunc(func() {
		a.mu.Lock()
		a.count--
		a.mu.Unlock()
		tick.Wake(a.due)
	})
}

// hold protects node-local networks from being pruned until release is called.
func (a *attachCalls) hold(networks []protocol.LocalTo) (release func()) {
	add := func(n int) {
		a.mu.Lock()
		defer a.mu.Unlock()
		for _, to := range networks {
			if a.local[to.Network.ID] += n; a.local[to.Network.ID] == 0 {
				delete(a.local, to.Network.ID)
			}
		}
	}
	add(1)
	return sync.OnceFunc(func() { add(-1) })
}

// withHeld returns ids and the IDs of the networks that are held.
func (a *attachCalls) withHeld(ids []string) []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.AppendSeq(ids, maps.Keys(a.local))
}

func (a *attachCalls) inProgress() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.count > 0
}

// sessionTimeout is how long a container waits for the node's session with a manager. After a
// node has joined, or while it changes to another manager, it has no session for about a
// second.
const sessionTimeout = 10 * time.Second

// Attach requests addresses for a container from the managers. It returns when the data plane
// and the engine of this node have the networks, so that the container can be created.
func (a *Agent) Attach(ctx context.Context, req protocol.AttachRequest) (plan AttachmentPlan, err error) {
	wait, stop := context.WithTimeout(ctx, sessionTimeout)
	defer stop()
	addr := a.Manager(wait)
	if addr == "" {
		return plan, rpc.Errorf(errdefs.ErrUnavailable, "this node has no connection to a manager of the swarm, which would give the container its address")
	}
	if slices.ContainsFunc(req.Networks, func(to protocol.AttachTo) bool { return len(to.Addrs) > 0 }) {
		a.reportAttached(ctx) // the container that had the address may just have been removed
	}
	plan.Done = a.attaching.begin()
	defer func() {
		if err != nil {
			plan.Done()
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, a.cfg.ReadyTimeout)
	defer cancel()
	if err := a.cfg.Client.Call(ctx, addr, protocol.PathAttach, req, &plan.AttachReply); err != nil {
		return plan, err
	}
	done, release := plan.Done, a.attaching.hold(plan.Local)
	plan.Done = func() { release(); done() }
	for _, to := range plan.Local {
		if err := a.cfg.Engine.EnsureNetwork(ctx, to.Network); err != nil {
			return plan, err
		}
	}
	for _, to := range plan.Networks {
		revision, err := a.revisionWith(ctx, to.ID, plan.TaskID)
		if err == nil {
			err = a.cfg.Dataplane.Ready(ctx, to.ID, revision)
		}
		if err != nil {
			return plan, rpc.Errorf(errdefs.ErrUnavailable, "%s", a.notReady(to.Name, err))
		}
		n, _, _ := a.cluster.network(to.ID)
		if n.Ingress {
			for _, s := range n.Subnets {
				plan.Resolvers = append(plan.Resolvers, s.Gateway)
			}
		} else if !n.Internal {
			plan.Resolvers = nil // the mesh network comes first
		}
		if err := a.cfg.Dataplane.Overlap(n); err != nil {
			return plan, err
		}
		if err := a.cfg.Engine.EnsureNetwork(ctx, n); err != nil {
			return plan, err
		}
	}
	if slices.ContainsFunc(plan.Networks, func(to protocol.AttachedTo) bool { return a.hasPolicies(to.ID) }) {
		a.awaitPeers(ctx, plan.TaskID)
	}
	return plan, nil
}

const (
	// attachedPause joins changes that happen together into one report.
	attachedPause  = 50 * time.Millisecond
	attachedRetry  = time.Second
	attachedPeriod = 10 * time.Second
)

// runAttachedReporter reports the attached containers to the managers after each change.
func (a *Agent) runAttachedReporter(ctx context.Context) error {
	for {
		changed, retry := a.reportAttached(ctx)
		var again <-chan time.Time
		if retry > 0 {
			again = time.After(retry)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		case <-a.attaching.due:
		case <-again:
			continue
		}
		if !tick.Sleep(ctx, attachedPause) {
			return ctx.Err()
		}
	}
}

// sentReport is the last report that a manager has accepted.
type sentReport struct {
	report  protocol.AttachedReport
	manager string
	at      time.Time
	settled bool
}

// reportAttached reports the containers that the engine has, unless the manager has the same
// report already. If nothing changes before, it is to be called again after retry, unless that is zero.
func (a *Agent) reportAttached(ctx context.Context) (changed <-chan struct{}, retry time.Duration) {
	a.attaching.turn.Lock()
	defer a.attaching.turn.Unlock()
	last := &a.attaching.last
	containers, changed, err := a.cfg.Engine.Attached(ctx)
	if err != nil {
		a.log.Debug("cannot list attached containers", "error", err)
		return changed, attachedRetry
	}
	report := protocol.AttachedReport{Containers: containers, Partial: a.attaching.inProgress()}
	manager := a.managers.current()
	known := last.settled && last.manager == manager && reflect.DeepEqual(last.report, report)
	switch {
	case manager == "":
		return changed, attachedRetry
	case known && len(containers) == 0:
		return changed, 0
	case known && time.Since(last.at) < attachedPeriod:
		return changed, attachedPeriod // not on a tick, or all nodes would report at once
	}
	var reply protocol.AttachedReply
	if err := a.call(ctx, manager, protocol.PathAttached, report, &reply); err != nil {
		if ctx.Err() == nil {
			a.log.Warn("cannot report attached containers, retrying", "error", err)
		}
		last.settled = false
		return changed, attachedRetry
	}
	for _, r := range reply.Refused {
		a.detach(ctx, containers, r)
	}
	*last = sentReport{report, manager, time.Now(), !reply.Again && len(reply.Refused) == 0}
	if !last.settled {
		return changed, attachedRetry
	}
	return changed, attachedPeriod
}

// detach disconnects a container from a network after a manager has refused the attachment.
func (a *Agent) detach(ctx context.Context, containers []protocol.Attached, r protocol.Refused) {
	i := slices.IndexFunc(containers, func(c protocol.Attached) bool { return c.TaskID == r.TaskID })
	if i < 0 {
		return
	}
	a.log.Error("disconnecting container from network", "container", containers[i].Name, "network", r.Network, "reason", r.Reason)
	if err := a.cfg.Engine.Detach(ctx, containers[i].ContainerID, r.Network); err != nil {
		a.log.Warn("cannot disconnect container from network, retrying", "container", containers[i].Name, "network", r.Network, "error", err)
	}
}
