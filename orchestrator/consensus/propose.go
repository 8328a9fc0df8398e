package consensus

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/containerd/errdefs"
	"github.com/hashicorp/raft"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// defaultTimeout is how long a call waits for a leader if its context has no deadline.
const defaultTimeout = 10 * time.Second

// retryDelays returns the delays between attempts. They start over when the leader changes.
func retryDelays() tick.Backoff {
	return tick.Backoff{Min: 10 * time.Millisecond, Max: 200 * time.Millisecond}
}

const noLeader = "The swarm does not have a leader. It's possible that too few managers are online. " +
	"Make sure more than half of the managers are online."

// OutcomeUnknown ends the error of a proposal that timed out after a leader may have appended it.
const OutcomeUnknown = "The change may have been made."

// errTooLarge is store.ErrTooLarge with an error class for clients.
var errTooLarge = errors.Join(errdefs.ErrInvalidArgument, store.ErrTooLarge)

// errNotLeader returns the error for requests that must go to the leader. Nothing was changed.
func errNotLeader() error {
	return rpc.Errorf(rpc.ErrTryAnother, "this manager is not the leader")
}

func errStopped() error {
	return rpc.Errorf(errdefs.ErrUnavailable, "this manager is shutting down")
}

// Propose implements store.Proposer. It retries until the context ends, or for ten seconds if the
// context has no deadline. If there is no leader, the error is errdefs.ErrUnavailable.
func (n *Node) Propose(ctx context.Context, b store.Batch) (uint64, error) {
	id, entry, err := newEntry(b)
	if err != nil {
		return 0, err
	}
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	applied := n.fsm.register(id)
	defer n.fsm.unregister(id)
	p := proposal{node: n, request: proposeRequest{entry, b.Footprint}, applied: applied}
	return p.run(ctx)
}

// AsLeader returns a proposer for decisions made in the current term of this node's leadership.
// It appends nothing after the term has ended, not through another leader either. So the next
// leader sees all changes of its predecessors before it decides, and the same change is not made
// twice.
func (n *Node) AsLeader() store.Proposer { return termProposer{n, n.readyTerm.Load()} }

type termProposer struct {
	node *Node
	term uint64
}

// Propose implements store.Proposer.
func (p termProposer) Propose(ctx context.Context, b store.Batch) (uint64, error) {
	_, entry, err := newEntry(b)
	if err != nil {
		return 0, err
	}
	if now := p.node.readyTerm.Load(); now == 0 || now != p.term {
		return 0, errNotLeader()
	}
	o, err := p.node.apply(ctx, proposeRequest{entry, b.Footprint})
	if err != nil {
		return 0, err
	}
	return p.node.result(o, b.Footprint)
}

// result returns the outcome of a batch with this footprint as the results of Propose.
func (n *Node) result(o outcome, f *store.Footprint) (uint64, error) {
	if o.Code == codeStale {
		return o.Index, &store.StaleError{Release: func() { n.release(f.Transaction) }}
	}
	return o.result()
}

// release gives up the place that the leader holds for a transaction. It does not wait, since the place also expires.
func (n *Node) release(transaction uint64) {
	if s := n.sequencer.Load(); s != nil {
		s.release(transaction)
		return
	}
	n.spawn(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = n.callLeader(ctx, pathRelease, transaction, nil)
	})
}

func newEntry(b store.Batch) (id proposalID, entry []byte, err error) {
	batch, err := b.Encode()
	if err != nil {
		return id, nil, err
	}
	if len(batch) > store.MaxBatch {
		return id, nil, rpc.Errorf(errTooLarge, "the change takes %d bytes, at most %d fit one transaction", len(batch), store.MaxBatch)
	}
	id, err = newProposalID()
	return id, encodeEntry(id, batch), err
}

// proposal is a call of Propose in progress.
type proposal struct {
	node    *Node
	request proposeRequest
	applied <-chan outcome
	// sent is set if a leader may have appended the entry.
	sent bool
}

func (p *proposal) run(ctx context.Context) (uint64, error) {
	pause := retryDelays()
	for {
		changed := p.node.leaderChanged.wait()
		o, err := p.try(ctx)
		if err == nil {
			return p.node.result(o, p.request.Footprint)
		}
		if !retryable(err) && ctx.Err() == nil {
			return 0, err
		}
		select {
		case o := <-p.applied:
			return o.result()
		case <-ctx.Done():
			return 0, p.timeoutError(ctx)
		case <-p.node.stop:
			return 0, errStopped()
		case <-changed:
			pause.Reset()
		case <-time.After(pause.Next()):
		}
	}
}

// try sends the entry to the leader and waits until it is applied here.
func (p *proposal) try(ctx context.Context) (outcome, error) {
	type answer struct {
		outcome outcome
		err     error
	}
	got := make(chan answer, 1)
	tctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if !p.node.spawn(func() {
		o, err := p.node.submit(tctx, p.request)
		got <- answer{o, err}
	}) {
		return outcome{}, errStopped()
	}
	select {
	case o := <-p.applied:
		return o, nil
	case <-ctx.Done():
		p.sent = true
		return outcome{}, ctx.Err()
	case a := <-got:
		if a.err != nil {
			p.sent = p.sent || !notAppended(a.err)
			return outcome{}, a.err
		}
		return p.catchUp(ctx, a.outcome)
	}
}

// catchUp waits until this node has the state of the leader's answer. The entry may be part of a snapshot, and then only the leader
// knows its outcome. An entry that was sent twice is stale the second time, and has the outcome of the first.
func (p *proposal) catchUp(ctx context.Context, answer outcome) (outcome, error) {
	p.sent = p.sent || answer.Code != codeStale
	err := p.node.fsm.wait(ctx, answer.Index)
	select {
	case o := <-p.applied:
		return o, nil
	default:
		return answer, err
	}
}

// submit appends an entry through the leader, which may be this node.
func (n *Node) submit(ctx context.Context, in proposeRequest) (outcome, error) {
	if n.IsLeader() {
		return n.apply(ctx, in)
	}
	var r proposeReply
	err := n.callLeader(ctx, pathPropose, in, &r)
	if err == nil {
		n.learnCommit(ctx, r.Term, r.Index)
	}
	return r.outcome, err
}

// apply appends an entry as the leader, if its footprint allows that.
func (n *Node) apply(ctx context.Context, in proposeRequest) (outcome, error) {
	s := n.sequencer.Load()
	if s == nil {
		return outcome{}, errNotLeader()
	}
	appendEntry := func() (outcome, error) { return n.appendEntry(ctx, s, in.Entry) }
	var o outcome
	err := n.await(ctx, func() (err error) {
		if in.Footprint == nil {
			o, err = appendEntry()
		} else {
			o, err = s.run(ctx, in.Footprint, appendEntry)
		}
		return err
	})
	if err != nil {
		return outcome{}, err
	}
	return o, nil
}

// appendEntry appends an entry in the term of s, and waits until it is applied. It rejects an entry that cannot be decoded, because
// that would halt every replica.
func (n *Node) appendEntry(ctx context.Context, s *sequencer, entry []byte) (outcome, error) {
	forget, err := n.fsm.propose(entry)
	if err != nil {
		return outcome{}, fmt.Errorf("the change cannot be stored: %w", err)
	}
	defer forget()
	n.transferring.wait()
	if n.sequencer.Load() != s || n.raft.CurrentTerm() != s.term {
		return outcome{}, errNotLeader()
	}
	timeout := defaultTimeout
	if d, ok := ctx.Deadline(); ok {
		timeout = max(time.Until(d), time.Millisecond)
	}
	began := time.Now()
	f := n.raft.Apply(entry, timeout)
	if err := classify(f.Error()); err != nil {
		if !retryable(err) {
			// The log was not written, or the outcome is unknown. Another manager will become
			// leader soon.
			err = rpc.Errorf(errdefs.ErrAborted, "%v", err)
		}
		return outcome{}, err
	}
	o, ok := f.Response().(outcome)
	if !ok {
		return outcome{}, errStopped()
	}
	n.commitTimes.Observe(time.Since(began))
	return o, nil
}

// classify converts an error of raft to one with an error class for callers.
func classify(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrEnqueueTimeout):
		return errNotLeader()
	case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrAbortedByRestore):
		return rpc.Errorf(errdefs.ErrAborted, "this manager lost leadership")
	case errors.Is(err, raft.ErrRaftShutdown):
		return errStopped()
	}
	return err
}

// retryable reports whether another attempt may succeed. Errors of the store do not get here.
func retryable(err error) bool {
	return errors.Is(err, rpc.ErrTryAnother) || errdefs.IsAborted(err) || errdefs.IsUnavailable(err) ||
		errdefs.IsDeadlineExceeded(err) || errdefs.IsCanceled(err) || errdefs.IsNotImplemented(err)
}

// notAppended reports whether the leader certainly did not append the entry.
func notAppended(err error) bool {
	return errors.Is(err, rpc.ErrTryAnother) || errdefs.IsNotImplemented(err) || errors.Is(err, rpc.ErrNotSent)
}

func (p *proposal) timeoutError(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return ctx.Err()
	}
	if p.sent {
		return rpc.Errorf(errdefs.ErrUnavailable, "%s %s", p.node.noLeaderText(), OutcomeUnknown)
	}
	return rpc.Errorf(errdefs.ErrUnavailable, "%s", p.node.noLeaderText())
}

// noLeaderText returns the message for a missing leader. It contains the reason if this manager
// cannot be the leader.
func (n *Node) noLeaderText() string {
	if err := n.Trouble(); err != nil {
		return noLeader + " " + err.Error() + "."
	}
	return noLeader
}

func withDefaultTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, defaultTimeout)
}

// onLeader runs an operation on the leader: through local if this node is the leader, and through
// a call otherwise. It retries until one attempt succeeds or the context ends, so the operation
// must be idempotent.
func (n *Node) onLeader(ctx context.Context, path string, in, out any, local func(context.Context) error) error {
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	pause := retryDelays()
	var lastRefusal error // last error from a leader
	for {
		changed := n.leaderChanged.wait()
		err := n.onceOnLeader(ctx, path, in, out, local)
		if err == nil || !retryable(err) {
			return err
		}
		if errdefs.IsAborted(err) {
			lastRefusal = err
		}
		select {
		case <-time.After(pause.Next()):
		case <-changed:
			pause.Reset()
		case <-n.stop:
			return errStopped()
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.Canceled) {
				return ctx.Err()
			}
			if lastRefusal != nil && n.hasLeader() {
				return lastRefusal
			}
			return rpc.Errorf(errdefs.ErrUnavailable, "%s", n.noLeaderText())
		}
	}
}

func (n *Node) onceOnLeader(ctx context.Context, path string, in, out any, local func(context.Context) error) error {
	if n.IsLeader() {
		return local(ctx)
	}
	if path == pathTransfer || path == pathRemove || path == pathAdd {
		// These may themselves change the leader, and the old leader still answers.
		addr, err := n.otherLeader()
		if err != nil {
			return err
		}
		return n.cfg.Client.Call(ctx, addr, path, in, out)
	}
	return n.callLeader(ctx, path, in, out)
}

func (n *Node) hasLeader() bool {
	id, _ := n.Leader()
	return id != ""
}
