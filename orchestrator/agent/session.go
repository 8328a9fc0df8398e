package agent

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// firstMessageTimeout limits the wait for a message until the manager has sent its heartbeat
// period.
const firstMessageTimeout = 5 * time.Second

// A silent manager may just be overloaded. If every attempt timed out after the same time, no
// session would ever be established, and the attempts would add to the load. So the timeout
// doubles after each session that ended by it, up to maxTimeoutFactor, until a session has
// lasted for stableAfter. The factor is limited, because a manager that hangs while it starts
// or stops is silent, too.
const (
	maxTimeoutFactor = 4
	stableAfter      = time.Minute
)

// logEvery is the number of failed attempts per log message, which is about one message a
// minute.
const logEvery = 30

// warnAfter is how long a node may be without a session before it logs a warning. Managers that
// have just started do not know their nodes yet.
const warnAfter = 10 * time.Second

// runSessions maintains a session with a manager until ctx ends.
func (a *Agent) runSessions(ctx context.Context) error {
	failed, attempts := "", 0
	failingSince, warned := time.Time{}, false
	factor := time.Duration(1)
	for ctx.Err() == nil {
		addr := a.managers.pick(a.cfg.NodeID, failed)
		began := time.Now()
		established, err := a.session(ctx, addr, factor)
		if ctx.Err() != nil {
			break
		}
		if time.Since(began) > stableAfter {
			factor = 1
		}
		if errors.Is(err, errSilent) {
			factor = min(2*factor, maxTimeoutFactor)
		}
		if errors.Is(err, certs.ErrBlocked) {
			return a.stopRemoved(ctx, addr)
		}
		if refusal, ok := errors.AsType[*rpc.Error](err); ok && errors.Is(refusal, rpc.ErrClone) {
			return refusal // its text is for users
		}
		if errors.Is(err, errRestart) {
			failed, attempts = "", 0
			continue
		}
		if established {
			attempts = 0
		}
		if attempts++; attempts == 1 {
			failingSince, warned = time.Now(), false
		}
		if late := time.Since(failingSince) > warnAfter; late && !warned || attempts%logEvery == 0 {
			warned = true
			a.log.Warn("no session with a manager", "manager", addr, "attempt", attempts, "error", err)
		} else if attempts == 1 {
			a.log.Info("no session with a manager yet", "manager", addr, "error", err)
		}
		failed = addr
		select {
		case <-ctx.Done():
		case <-a.restart:
		case <-time.After(a.cfg.Backoff.Delay(attempts)):
		}
	}
	return ctx.Err()
}

// errRestart ends a session, or the attempt to open one. The next has a new description of this node, or a new manager.
var errRestart = errors.New("session restarted")

// ErrRemoved is returned by Run if the node was removed from the swarm.
var ErrRemoved = errors.New(`this node was removed from the swarm; "docker swarm leave --force" frees it to join one again`)

// stopRemoved stops all tasks after a manager has reported that the node was removed. Their
// replacements run on other nodes.
func (a *Agent) stopRemoved(ctx context.Context, addr string) error {
	a.log.Warn("this node was removed from the swarm; stopping its tasks", "manager", addr)
	if err := a.apply(ctx, protocol.Message{Tasks: &protocol.Tasks{Full: true}}); err != nil {
		return err
	}
	a.group.Wait()
	return ErrRemoved
}

// errSilent ends a session if the manager has sent nothing for three heartbeat periods.
var errSilent = errors.New("manager timed out")

// session runs one session until it fails, and reports whether it was established. The timeouts
// for messages are multiplied by factor.
func (a *Agent) session(ctx context.Context, addr string, factor time.Duration) (established bool, err error) {
	if addr == "" {
		return false, errors.New("no manager is known")
	}
	request := a.sessionRequest(ctx)
	sctx, cancel := context.WithCancelCause(ctx)
	var restarter sync.WaitGroup
	defer restarter.Wait() // or it could take a signal that is meant for the next session
	defer cancel(nil)
	restarter.Go(func() {
		select {
		case <-sctx.Done():
		case <-a.restart:
			cancel(errRestart)
		}
	})
	// The watchdog covers the opening as well, because an unreachable address may not respond
	// at all.
	watchdog := time.AfterFunc(factor*firstMessageTimeout, func() { cancel(errSilent) })
	defer watchdog.Stop()
	reason := func(err error) error { // replaces the error of a session that this node ended
		if cause := context.Cause(sctx); errors.Is(cause, errSilent) || errors.Is(cause, errRestart) {
			return cause
		}
		return err
	}
	stream, err := a.cfg.Client.Open(sctx, addr, protocol.PathSession, request)
	if err != nil {
		return false, fmt.Errorf("open session: %w", reason(err))
	}
	if s, ok := stream.(partial); ok { // a large message may take longer than the timeout
		s.OnPart(func() { watchdog.Reset(factor * firstMessageTimeout) })
	}
	g, gctx := errgroup.WithContext(sctx)
	var received atomic.Bool
	heartbeats := make(chan time.Duration, 1)
	g.Go(func() error {
		defer a.managers.setConnected("")
		return a.receive(ctx, stream, func(m protocol.Message, next time.Duration) {
			watchdog.Reset(factor * next)
			if m.Heartbeat > 0 {
				select {
				case <-heartbeats: // only the newest period counts
				default:
				}
				heartbeats <- m.Heartbeat
			}
			if !received.Swap(true) {
				a.accepted.Store(true)
				a.managers.setConnected(addr)
				tick.Wake(a.attaching.due)
				a.log.Info("session established", "manager", addr)
			}
		})
	})
	g.Go(func() error {
		<-gctx.Done()
		return stream.Close()
	})
	g.Go(func() error { return a.runFlusher(gctx, addr) })
	g.Go(func() error { return a.runVolumeReporter(gctx, addr) })
	call := func(path string, in any) error { return a.call(gctx, addr, path, in, &struct{}{}) }
	for _, report := range a.cfg.Reporters {
		g.Go(func() error { return report(gctx, call) })
	}
	g.Go(func() error { return a.runAcker(gctx, addr, heartbeats) })
	err = g.Wait()
	return received.Load(), reason(err)
}

// sessionRequest returns the request that opens a session, with the node's current description.
// It answers a pending Announce, so that the new session does not restart for it.
func (a *Agent) sessionRequest(ctx context.Context) protocol.SessionRequest {
	select {
	case <-a.restart:
	default:
	}
	r := protocol.SessionRequest{
		Description: a.describe(ctx), DataAddr: a.cfg.DataAddr, Direct: a.cfg.Direct, Stopping: a.stopping.Load(),
		NodesDigest: a.cluster.knownNodes(), Resumed: a.cfg.Resumed && !a.accepted.Load(), Moved: a.MayBeClone(),
	}
	if a.cfg.Reach != nil {
		r.NAT, r.Unreached = a.cfg.Reach()
	}
	if a.cfg.Keys != nil {
		r.Keys = a.cfg.Keys()
	}
	return r
}

// receive applies the messages of a session. It calls onMessage for each of them, with the timeout
// for the next one. ctx is the context of the agent, because the tasks that a message starts
// outlive the session.
func (a *Agent) receive(ctx context.Context, stream Stream, onMessage func(protocol.Message, time.Duration)) error {
	timeout, files := firstMessageTimeout, protocol.Files{}
	for {
		var m protocol.Message
		if err := stream.Next(&m); err != nil {
			return fmt.Errorf("session: %w", err)
		}
		if files.Receive(m); m.File != nil {
			onMessage(m, max(timeout, firstMessageTimeout)) // as for the parts of a large message
			continue
		}
		if m.Heartbeat > 0 {
			timeout = 3 * m.Heartbeat
		}
		onMessage(m, timeout)
		// Before all else: a stale message may have former addresses of the managers, and a former root.
		if seen, stale := a.cluster.checkStale(m, a.cfg.Now(), a.cfg.StaleTimeout); stale {
			return fmt.Errorf("the manager is stale: it is at index %d, but this node has seen index %d", m.Tasks.Index, seen)
		}
		if len(m.Managers) > 0 && a.managers.replace(m.Managers) && a.cfg.SaveManagers != nil {
			a.cfg.SaveManagers(m.Managers)
		}
		if len(m.Tunnels) > 0 && a.cfg.Tunnels != nil {
			a.cfg.Tunnels(m.Tunnels)
		}
		if m.Trust != nil && a.cfg.Trust != nil {
			a.cfg.Trust(*m.Trust)
		}
		if err := a.apply(ctx, m); err != nil {
			return err
		}
	}
}

func (a *Agent) call(ctx context.Context, addr, path string, in, out any) error {
	ctx, cancel := context.WithTimeout(ctx, a.cfg.CallTimeout)
	defer cancel()
	return a.cfg.Client.Call(ctx, addr, path, in, out)
}

// drain waits until no node sends new connections to a task. It checks this node itself, since the managers do not wait for one that has
// only just returned.
func (a *Agent) drain(ctx context.Context, t swarm.Task) {
	const warning = "stopping a task that some nodes may still send connections to"
	ctx, cancel := context.WithTimeout(ctx, a.cfg.DrainTimeout)
	defer cancel()
	a.awaitNodes(ctx, protocol.DrainedRequest{TaskID: t.ID}, warning)
	for _, att := range t.NetworksAttachments {
		if n, known, _ := a.cluster.network(att.Network.ID); known && ctx.Err() == nil {
			if err := a.cfg.Dataplane.Ready(ctx, n.ID, n.Revision); err != nil {
				a.log.Warn(warning, "task", t.ID, "late", a.cfg.NodeID, "error", err)
			}
		}
	}
}

// awaitNodes waits for the acknowledgements of other nodes, and logs the warning if some are missing. It returns early if no manager
// responds, and after DrainTimeout at the latest.
func (a *Agent) awaitNodes(ctx context.Context, req protocol.DrainedRequest, warning string) {
	addr := a.managers.current()
	if addr == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, a.cfg.DrainTimeout)
	defer cancel()
	var reply protocol.DrainedReply
	err := a.cfg.Client.Call(ctx, addr, protocol.PathDrained, req, &reply)
	if err != nil || len(reply.Late) > 0 {
		a.log.Warn(warning, "task", req.TaskID, "late", reply.Late, "error", err)
	}
}

// Ask is like Call, with the timeout of the agent's own requests.
func (a *Agent) Ask(ctx context.Context, path string, in, out any) error {
	addr := a.managers.current()
	if addr == "" {
		return errNoManager
	}
	return a.call(ctx, addr, path, in, out)
}
