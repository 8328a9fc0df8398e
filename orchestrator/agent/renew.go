package agent

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/time/rate"

	"github.com/meshd/meshd/orchestrator/fence"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// leaseRetry is the time between requests while a task waits for its lease, or while no manager answers.
const leaseRetry = 250 * time.Millisecond

// runRenewer requests and renews leases until none is left, or ctx ends.
//
// It does not depend on the session, which may take longer than a lease to notice that its manager hangs.
func (a *Agent) runRenewer(ctx context.Context) {
	warning := rate.Sometimes{Interval: 10 * time.Second}
	for addr := ""; ctx.Err() == nil; {
		if addr == "" {
			addr = a.managers.current()
		}
		due := time.After(fence.RenewAfter)
		waiting, err := a.renew(ctx, addr)
		if err != nil && ctx.Err() == nil {
			if addr != "" { // otherwise the agent has just started
				warning.Do(func() { a.log.Warn("cannot renew the leases of fenced tasks", "manager", addr, "error", err) })
			}
			addr = a.managers.after(addr)
		}
		if waiting || err != nil {
			due = time.After(leaseRetry)
		} else if len(a.leases.list()) == 0 {
			return
		}
		select {
		case <-ctx.Done():
		case <-a.leases.wake.C:
		case <-due:
		}
	}
}

// renew asks a manager for all leases that have not lapsed. It reports whether a task still waits for one.
func (a *Agent) renew(ctx context.Context, addr string) (waiting bool, err error) {
	tasks := a.reviewLeases(ctx)
	if err := a.leases.enforce(); err != nil || len(tasks) == 0 {
		return false, err
	}
	if addr == "" {
		return false, errors.New("no manager is known")
	}
	ctx, cancel := context.WithTimeout(ctx, fence.RenewAfter)
	defer cancel()
	var reply protocol.LeaseReply
	sent := a.cfg.Guard.Now()
	err = a.cfg.Client.Call(ctx, addr, protocol.PathLeases, protocol.LeaseRequest{Tasks: tasks}, &reply)
	for _, id := range tasks {
		answer := reply.Leases[id]
		if err != nil {
			answer = protocol.LeaseAnswer{Reason: "the managers do not respond, or have no quorum"}
		}
		w := a.worker(id)
		a.leases.record(id, sent, answer, w == nil || !w.fenced())
		waiting = waiting || !answer.Granted
	}
	return waiting, errors.Join(err, a.leases.enforce())
}

// reviewLeases completes what the guard has to know of each container, and drops the leases of tasks that are gone. It returns the tasks
// whose leases can be renewed.
func (a *Agent) reviewLeases(ctx context.Context) (tasks []string) {
	ctx, cancel := context.WithTimeout(ctx, time.Second) // the engine may hang
	defer cancel()
	for _, l := range a.leases.list() {
		w, now := a.worker(l.Task), a.cfg.Guard.Now()
		switch {
		case now >= l.Kill && (w == nil || !w.mayRun()):
			a.leases.release(l.Task)
			continue
		case l.lapsed(now):
			if now >= l.Kill {
				a.cfg.Guard.Kill(l.Container) // in case no guard process could be started
			}
			continue
		}
		tasks = append(tasks, l.Task)
		if l.Signal == 0 {
			l.Signal, _ = a.cfg.Runner.StopSignal(ctx, l.Container) // the next round tries again
		}
		started := w != nil && w.current().State == swarm.TaskStateRunning
		a.leases.update(l.Task, func(o *lease) { o.Signal, o.Started = l.Signal, o.Started || started })
	}
	return tasks
}

// worker returns the worker of a task, or nil if there is none.
func (a *Agent) worker(task string) *worker {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.workers[task]
}

// after returns the manager that follows another one in the list, or "" if none is known.
func (p *managerPool) after(addr string) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.known) == 0 {
		return ""
	}
	i := slices.IndexFunc(p.known, func(m swarm.Peer) bool { return m.Addr == addr })
	return p.known[(i+1)%len(p.known)].Addr
}
