package member

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/scope"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// ManagerTimeout limits how long a handler may work on a request that needs the managers.
	ManagerTimeout = 30 * time.Second
	// barrierTimeout limits how long a request waits until this manager's store is up to date.
	barrierTimeout = 10 * time.Second
	// electionTime is more than an election usually takes.
	electionTime = 5 * time.Second
)

// ManagerHandler handles a request that needs the control plane.
type ManagerHandler func(w http.ResponseWriter, r *http.Request, c Control) error

// OnManager returns a handler that calls h on a manager, after Barrier, and returns an error on other nodes.
// The request's context ends after ManagerTimeout.
func OnManager(n Node, h ManagerHandler) wire.Handler {
	return Streaming(n, func(w http.ResponseWriter, r *http.Request, c Control) error {
		ctx, cancel := context.WithTimeout(r.Context(), ManagerTimeout)
		defer cancel()
		return h(w, r.WithContext(ctx), c)
	})
}

// Streaming does the same as OnManager, but without a time limit. It is for responses that last until the client
// disconnects.
func Streaming(n Node, h ManagerHandler) wire.Handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		c, err := control(r.Context(), n)
		if err != nil {
			return err
		}
		if err := Barrier(r.Context(), c); err != nil {
			return err
		}
		return hideRivals(r.Context(), c, h(w, r, c))
	}
}

// Unsynced does the same as Streaming, but also while there is no leader. The store may then lack recent changes.
func Unsynced(n Node, h ManagerHandler) wire.Handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		c, err := control(r.Context(), n)
		if err != nil {
			return err
		}
		return h(w, r, c)
	}
}

// Barrier waits until the store of this manager has every write that was acknowledged before the call.
func Barrier(ctx context.Context, c Control) error {
	ctx, cancel := context.WithTimeout(ctx, barrierTimeout)
	defer cancel()
	err := c.Barrier(ctx)
	if err == nil || errdefs.IsUnavailable(err) { // the text of this error already tells the reason
		return err
	}
	return fault.NoLeader(err)
}

// CatchUp is Barrier for requests that also concern the engine, and so must work without a quorum. It waits out an election, but returns
// an error at once if there has been no leader for longer.
func CatchUp(ctx context.Context, c Control) error {
	for c.Leaderless() > 0 {
		if c.Leaderless() > electionTime || !tick.Sleep(ctx, 50*time.Millisecond) {
			return fault.NoLeader(fmt.Errorf("none for %v", c.Leaderless().Round(time.Second)))
		}
	}
	return Barrier(ctx, c)
}

type controlKey struct{}

// WithControl returns a context for the requests of a stack's deploy. They work on c, which may be a draft.
func WithControl(ctx context.Context, c Control) context.Context {
	return context.WithValue(ctx, controlKey{}, c)
}

// InDeploy reports whether a request is a part of a stack's deploy.
func InDeploy(ctx context.Context) bool { return ctx.Value(controlKey{}) != nil }

// ManagerOf returns the control plane for a request, or false on workers and outside a swarm.
func ManagerOf(ctx context.Context, n Node) (Control, bool) {
	if c, ok := ctx.Value(controlKey{}).(Control); ok {
		return c, true
	}
	c, ok := n.Manager()
	if u := access.UserOf(ctx); ok && u.Restricted() {
		c = Scoped(c, scope.Scope{User: u})
	}
	return c, ok
}

// scoped is the control plane for a restricted user. Only its store is limited.
type scoped struct {
	Control
	store *store.Store
}

// Store implements Control.
func (s scoped) Store() *store.Store { return s.store }

// Scoped returns the part of a control plane that a restricted user has.
func Scoped(c Control, s scope.Scope) Control {
	return scoped{Unscoped(c), c.Store().Within(s)}
}

// Unscoped returns the control plane of which c may be a user's part.
func Unscoped(c Control) Control {
	if s, ok := c.(scoped); ok {
		return s.Control
	}
	return c
}

// Effect calls fn, which changes something outside of the store. If c is a draft, it calls fn only when it is about to be stored.
func Effect(ctx context.Context, c Control, fn func(context.Context) error) error {
	if d, ok := c.(interface {
		Postpone(func(context.Context) error)
	}); ok {
		d.Postpone(fn)
		return nil
	}
	return fn(ctx)
}

// ReplacedNetworks returns the names of the engine's networks that a draft takes to be gone.
func ReplacedNetworks(c Control) []string {
	if d, ok := c.(interface{ ReplacedNetworks() []string }); ok {
		return d.ReplacedNetworks()
	}
	return nil
}

// control returns the control plane, or an error for the client that says why this node has none.
func control(ctx context.Context, n Node) (Control, error) {
	c, ok := ManagerOf(ctx, n)
	if ok {
		return c, nil
	}
	switch st := n.Status(); st.State {
	case swarm.LocalNodeStateLocked:
		return nil, fault.New(http.StatusServiceUnavailable, textLocked)
	case swarm.LocalNodeStatePending:
		return nil, fault.New(http.StatusServiceUnavailable, textPending)
	case swarm.LocalNodeStateError:
		return nil, fault.New(http.StatusServiceUnavailable, "%s: %s", textFailed, st.Error)
	case swarm.LocalNodeStateActive:
		return nil, WorkerError(n)
	case swarm.LocalNodeStateInactive:
	}
	return nil, fault.New(http.StatusServiceUnavailable, TextInactive)
}

// WorkerError returns the error for requests that a worker cannot handle. It lists the managers.
func WorkerError(n Node) error {
	var managers []string
	for _, m := range n.Status().Managers {
		managers = append(managers, m.Addr)
	}
	if len(managers) == 0 {
		return fault.New(http.StatusServiceUnavailable, textWorker)
	}
	slices.Sort(managers)
	return fault.New(http.StatusServiceUnavailable, "%s Managers: %s.", textWorker, strings.Join(managers, ", "))
}

// Network returns the network of the swarm with the given name or ID. It returns nil on workers and if the swarm has no such network.
// Without a leader, it returns that error beside the network that this manager last knew, which must not be shown.
func Network(ctx context.Context, node Node, ref string) (*store.Network, error) {
	c, ok := ManagerOf(ctx, node)
	if !ok {
		return nil, nil
	}
	stale := CatchUp(ctx, c)
	n, err := KnownNetwork(ctx, node, ref)
	return n, cmp.Or(err, stale)
}

// KnownNetwork is like Network, but does not wait for the latest changes.
func KnownNetwork(ctx context.Context, node Node, ref string) (*store.Network, error) {
	c, ok := ManagerOf(ctx, node)
	if !ok {
		return nil, nil
	}
	var found *store.Network
	err := lookup.View(c.Store(), func(v *store.View) (err error) {
		found, err = lookup.Network(v, ref)
		return err
	})
	if err != nil && fault.Of(err).Status == http.StatusNotFound {
		return nil, nil
	}
	return found, err
}

// Error texts. Those of TextInactive, textWorker and textLocked are Docker's.
const (
	TextInactive = `This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to connect this node to swarm and try again.`
	textWorker   = `This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this command on a manager node or promote the current node to a manager.`
	textLocked   = `Swarm is encrypted and needs to be unlocked before it can be used. Please use "docker swarm unlock" to unlock it.`
	textPending  = `This node is still connecting to its swarm. Try again in a moment.`
	textFailed   = `This node is currently not active in its swarm`
)
