package dispatcher

import (
	"context"
	"slices"

	"github.com/meshd/meshd/orchestrator/dispatcher/attachments"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// Rate limits for the requests of one node. Requests beyond them wait, and are rejected if they
// would wait for long. Nodes retry them.
const (
	// Each session starts with the full state of the cluster, and stores the node's description.
	// Nodes open one when their manager goes away, and when their description changes.
	sessionsPerSecond, sessionsBurst = 1, 20
	// Each request to attach a container writes to the raft log.
	attachPerSecond, attachBurst = 100, 5000
	// Containers in reports of attached containers. Comparing 5,000 with the store takes some ten
	// milliseconds.
	containersPerSecond, containersBurst = 5000, 50000
	// Tasks in status reports, including those without changes. A node reports all its tasks when a
	// session starts.
	statusesPerSecond, statusesBurst = 5000, 50000
	// Bytes written to the raft log. A node that starts 2,000 tasks or containers at once writes
	// about 4 MB. One that runs 100 short tasks a second needs 150 KB/s.
	logBytesPerSecond, logBytesBurst = 256 << 10, 16 << 20
	// Bytes that managers tell other nodes of changed containers, counted once for all nodes. A container that starts or stops
	// writes a hundred bytes to the log, but each node on its networks gets its names again. A node that starts 5,000 containers
	// at once needs about 5 MB.
	changesPerSecond, changesBurst = 64 << 10, 8 << 20
	// updateSize is the approximate size of a task status in the log without its texts, in bytes.
	updateSize = 300
	// endpointSize is approximately what other nodes are told of a task or container, in bytes without names.
	endpointSize = 200
	// Log messages about invalid data from a node.
	warningsPerSecond, warningsBurst = 0.1, 10
)

// warn logs a problem with data from a node, within the node's limit for warnings.
func (d *Dispatcher) warn(node, message string, args ...any) {
	if d.warningLimit.Allow(node) {
		d.cfg.Logger.Warn(message, append([]any{"node", node}, args...)...)
	}
}

// paceReport applies a node's limits for the raft log and for changes that others are told of to a report.
func (d *Dispatcher) paceReport(ctx context.Context, node string, req protocol.StatusReport) error {
	logged, told := d.reportSize(req)
	err := d.logLimit.Wait(ctx, node, logged)
	if err == nil && told > 0 {
		err = d.changeLimit.Wait(ctx, node, told)
	}
	return err
}

// reportSize returns the approximate number of bytes that a report adds to the raft log. Statuses
// that are stored already do not count, because nodes repeat reports when they are not sure.
//
// told is what other nodes get because tasks have other ports than before. Their states do not count: they only move forward.
func (d *Dispatcher) reportSize(req protocol.StatusReport) (logged, told int) {
	now, compared := d.cfg.Clock(), 0
	d.cfg.Store.View(func(v *store.View) {
		for _, u := range req.Updates {
			t := v.Task(u.TaskID)
			if t == nil || !reportableState(u.Status.State) {
				continue
			}
			u.Status = storedStatus(v, t, u.Status, now, &compared)
			next, changed := mergeStatus(statusOf(t), u)
			if !changed {
				continue
			}
			logged += updateSize + len(u.Status.Message) + len(u.Status.Err) + min(len(u.Claim.Failure), protocol.MaxStatusText)
			if u.Claim.Passes != t.Claim.Passes {
				told += endpointSize
			}
			if len(t.Exposed) > 0 && !slices.Equal(next.Exposed, t.Exposed) {
				told += endpointSize
			}
		}
	})
	return logged, told
}

// limitedProposer proposes the attachments of a node, within its limits for the raft log and for changes that other nodes are sent.
type limitedProposer struct {
	dispatcher *Dispatcher
	node       string
}

// Propose implements store.Proposer.
func (p limitedProposer) Propose(ctx context.Context, b store.Batch) (uint64, error) {
	data, err := b.Encode()
	if err != nil {
		return 0, err
	}
	if err := p.dispatcher.logLimit.Wait(ctx, p.node, len(data)); err != nil {
		return 0, err
	}
	if err := p.dispatcher.changeLimit.Wait(ctx, p.node, toldSize(b)); err != nil {
		return 0, err
	}
	return p.dispatcher.cfg.Proposer.Propose(ctx, b)
}

// toldSize returns approximately how many bytes each node on the networks of changed attachments gets.
func toldSize(b store.Batch) (size int) {
	for _, c := range b.Changes {
		size += endpointSize
		if t, ok := c.Object.(*store.Task); ok {
			size += attachments.AliasSize(t) + len(t.Spec.Networks)*(endpointSize+len(t.Name))
		}
	}
	return size
}
