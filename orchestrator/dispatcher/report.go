package dispatcher

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/volumes"
)

const (
	// maxReports limits the reports in one batch.
	maxReports = 256
	// proposeTimeout limits the wait for a quorum. The node retries.
	proposeTimeout = 10 * time.Second
)

// report is what a node's request wants to store: task statuses or a description of the node.
type report struct {
	node        string
	updates     []protocol.StatusUpdate
	description *protocol.SessionRequest
	// from is the sender's address of the description, or the zero value if it is unknown.
	from netip.Addr
	// own says that the sender is this manager's node, so that from says nothing about its connections to others.
	own  bool
	done chan error
}

// handleStatus stores task statuses, and answers when they are committed.
func (d *Dispatcher) handleStatus(ctx context.Context, req protocol.StatusReport) (reply struct{}, _ error) {
	node := rpc.Peer(ctx).NodeID
	d.liveness.Heartbeat(node)
	err := d.statusLimit.Wait(ctx, node, max(len(req.Updates), 1))
	if err == nil {
		err = d.checkReport(node, req)
	}
	if err == nil {
		err = d.paceReport(ctx, node, req)
	}
	if err != nil {
		return reply, err
	}
	return reply, d.submit(ctx, report{node: node, updates: req.Updates})
}

// submit passes a report to recordReports and waits until it is stored.
func (d *Dispatcher) submit(ctx context.Context, r report) error {
	r.done = make(chan error, 1)
	select {
	case d.reports <- r:
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case err := <-r.done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// recordReports stores reports in batches, at most one per Coalesce. While it stores a batch, the
// next reports queue up.
func (d *Dispatcher) recordReports(ctx context.Context) error {
	defer d.rejectReports()
	for {
		var batch []report
		select {
		case <-ctx.Done():
			return nil
		case r := <-d.reports:
			batch = append(batch, r)
		}
		for len(d.reports) > 0 && len(batch) < maxReports {
			batch = append(batch, <-d.reports)
		}
		d.storeBatch(ctx, batch)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(d.cfg.Coalesce):
		}
	}
}

func (d *Dispatcher) rejectReports() {
	for len(d.reports) > 0 {
		(<-d.reports).done <- errStopped
	}
}

// storeBatch stores reports and sends the result to each. If they do not fit into one log entry, it
// divides the batch, so that a large report does not affect the others.
func (d *Dispatcher) storeBatch(ctx context.Context, batch []report) {
	err := d.store(ctx, batch)
	if errors.Is(err, store.ErrTooLarge) && len(batch) > 1 {
		d.storeBatch(ctx, batch[:len(batch)/2])
		d.storeBatch(ctx, batch[len(batch)/2:])
		return
	}
	if errors.Is(err, store.ErrTooLarge) {
		err = d.storeParts(ctx, batch[0])
	}
	for _, r := range batch {
		r.done <- err
	}
}

// storeParts stores a report that does not fit into one log entry in several.
func (d *Dispatcher) storeParts(ctx context.Context, r report) error {
	err := d.store(ctx, []report{r})
	if !errors.Is(err, store.ErrTooLarge) || len(r.updates) < 2 {
		return err
	}
	first, second := r, r
	first.updates, second.updates = r.updates[:len(r.updates)/2], r.updates[len(r.updates)/2:]
	if err := d.storeParts(ctx, first); err != nil {
		return err
	}
	return d.storeParts(ctx, second)
}

func (d *Dispatcher) store(ctx context.Context, batch []report) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	for {
		err := store.Transact(ctx, d.cfg.Store, d.cfg.Proposer, func(tx *store.Tx) error {
			applyReports(tx, batch, d.cfg.Clock())
			return nil
		})
		if !errors.Is(err, store.ErrExists) { // otherwise a node has just reported a volume that its task creates
			return err
		}
	}
}

// applyReports merges the reports into one update per object.
func applyReports(tx *store.Tx, batch []report, now time.Time) {
	var started []*store.Task
	reported := findings(tx.View, batch)
	for _, u := range newestStatuses(tx.View, batch, now) {
		t := *tx.Task(u.TaskID)
		if !tasklife.Started(&t) {
			started = append(started, &t)
		}
		setStatus(&t, u)
		tx.Update(&t)
	}
	volumes.Record(tx, started, reported) // in the same batch, so that no client reaches a task whose volumes are not recorded
	recordDigests(tx, reported)
	descriptions := map[string]report{}
	for _, r := range batch {
		if r.description != nil {
			descriptions[r.node] = r
		}
	}
	applyDescriptions(tx, descriptions)
}

// findings returns the last report about each task, by ID. What a node has found may be new although the status is not.
func findings(v *store.View, batch []report) map[string]protocol.StatusUpdate {
	out := map[string]protocol.StatusUpdate{}
	for _, r := range batch {
		for _, u := range r.updates {
			if t := v.Task(u.TaskID); t != nil && checkOwner(t, r.node) == nil && len(u.Kept) <= protocol.MaxKept {
				out[t.ID] = u
			}
		}
	}
	return out
}

// recordDigests stores the image with which the first task of a version runs. Each run of a job gets the newest image.
func recordDigests(tx *store.Tx, reported map[string]protocol.StatusUpdate) {
	done := map[*store.Spec]bool{}
	for id, u := range reported {
		t := tx.Task(id)
		s, spec := tx.Service(t.ServiceID), tx.Spec(t.ServiceID, t.SpecVersion)
		if u.Digest == "" || s == nil || spec == nil || spec.Digest != "" || done[spec] || !s.Data.Guarded || volumes.Finite(s) || t.Hook() {
			continue
		}
		if digest.Digest(u.Digest).Validate() == nil && !strings.Contains(spec.Template.ContainerSpec.Image, "@") {
			next := *spec
			next.Digest, done[spec] = u.Digest, true
			tx.Update(&next)
		}
	}
}

// newestStatuses returns the status to store for each task that the reports change, in the order of the first change.
func newestStatuses(v *store.View, batch []report, now time.Time) []protocol.StatusUpdate {
	var out []protocol.StatusUpdate
	position := map[string]int{}
	for _, r := range batch {
		compared := 0
		for _, u := range r.updates {
			t := v.Task(u.TaskID)
			if t == nil || checkOwner(t, r.node) != nil || !reportableState(u.Status.State) {
				continue
			}
			old := statusOf(t)
			i, seen := position[t.ID]
			if seen {
				old = out[i]
			}
			u.Status = storedStatus(v, t, u.Status, now, &compared)
			next, changed := mergeStatus(old, u)
			switch {
			case changed && seen:
				out[i] = next
			case changed:
				position[t.ID] = len(out)
				out = append(out, next)
			}
		}
	}
	return out
}
