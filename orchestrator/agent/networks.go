package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
)

// Dataplane applies views to the kernel.
type Dataplane interface {
	// Update sets the newest view and returns at once. Older views may be skipped.
	Update(v View)
	// Ready returns when the kernel has the network at this revision or a newer one.
	Ready(ctx context.Context, networkID string, revision uint64) error
	// AppliedRevisions returns the revision of each network that the kernel has, and a channel that is
	// closed when the revisions change.
	AppliedRevisions() (revisions map[string]uint64, changed <-chan struct{})
	// Free returns an error that names the process which uses one of the ports that a task is
	// to publish on this node, or nil.
	Free(ports []swarm.PortConfig) error
	// Overlap returns an error that names a route of the node which overlaps the network's
	// subnets, or nil.
	Overlap(n protocol.Network) error
}

// View is the input of the data plane. Its slices are never modified.
type View struct {
	Nodes    []protocol.Node
	Networks []protocol.Network
	Settings protocol.Settings
	// GossipKeys are the keys of gossip between nodes. The first one encrypts.
	GossipKeys [][]byte
	Encryption protocol.Encryption
	// Tasks are the assignments whose task has not ended. The addresses of ended tasks may be
	// in use by others already.
	Tasks []protocol.Assignment
	// Exposed are the TCP ports that the images of running tasks name, by task ID.
	Exposed map[string][]uint16
	VPN     protocol.VPN
}

// complete adds the networks to an assignment. It waits for networks that the managers have not
// sent yet, and returns a temporary error if that takes long.
func (a *Agent) complete(ctx context.Context, t protocol.Assignment) (Task, error) {
	limit, cancel := context.WithTimeout(ctx, explainAfter)
	defer cancel()
	out := Task{Assignment: t, Node: a.desc}
	for _, att := range t.Task.NetworksAttachments {
		n, err := a.await(limit, att.Network.ID, func(protocol.Network) bool { return true })
		if err != nil {
			return Task{}, cmp.Or(ctx.Err(), fmt.Errorf("network %s has not arrived from a manager yet: %w", att.Network.Spec.Name, errdefs.ErrUnavailable))
		}
		out.Attachments = append(out.Attachments, Attachment{Network: n, Addrs: att.Addresses})
	}
	// The mesh network comes first, because it has the default route.
	slices.SortStableFunc(out.Attachments, func(x, y Attachment) int {
		switch {
		case x.Network.Ingress == y.Network.Ingress:
			return 0
		case x.Network.Ingress:
			return -1
		}
		return 1
	})
	return out, nil
}

// awaitDataplane returns when the kernel has all networks of a task, at a revision that
// contains the task's endpoint.
func (a *Agent) awaitDataplane(ctx context.Context, t protocol.Assignment) error {
	limit, cancel := context.WithTimeout(ctx, a.cfg.ReadyTimeout)
	defer cancel()
	for _, att := range t.Task.NetworksAttachments {
		revision, err := a.revisionWith(limit, att.Network.ID, t.Task.ID)
		if err == nil {
			err = a.cfg.Dataplane.Ready(limit, att.Network.ID, revision)
		}
		if err != nil && ctx.Err() == nil && errors.Is(limit.Err(), context.DeadlineExceeded) {
			return errors.New(a.notReady(att.Network.Spec.Name, err))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// notReady returns the message for a network that the data plane did not hold in time. err is the result of waiting for it.
func (a *Agent) notReady(network string, err error) string {
	text := fmt.Sprintf("network %s was not ready on this node within %v", network, a.cfg.ReadyTimeout)
	if errors.Is(err, context.DeadlineExceeded) {
		return text
	}
	return text + ": " + err.Error()
}

// revisionWith waits for a revision of a network that contains the endpoint of a task and its service, and so the task's policy.
func (a *Agent) revisionWith(ctx context.Context, networkID, taskID string) (uint64, error) {
	n, err := a.await(ctx, networkID, func(n protocol.Network) bool {
		e, found := endpointOf(n, taskID)
		return found && (e.ServiceID == "" || slices.ContainsFunc(n.Services, func(s protocol.Service) bool { return s.ID == e.ServiceID }))
	})
	return n.Revision, err
}

func endpointOf(n protocol.Network, taskID string) (protocol.Endpoint, bool) {
	if i := slices.IndexFunc(n.Endpoints, func(e protocol.Endpoint) bool { return e.TaskID == taskID }); i >= 0 {
		return n.Endpoints[i], true
	}
	return protocol.Endpoint{}, false
}

// await returns a network once ok returns true for it.
func (a *Agent) await(ctx context.Context, id string, ok func(protocol.Network) bool) (protocol.Network, error) {
	for {
		n, known, changed := a.cluster.network(id)
		if known && ok(n) {
			return n, nil
		}
		select {
		case <-ctx.Done():
			return n, ctx.Err()
		case <-changed:
		}
	}
}

// prunePeriod is the interval between searches for unused networks. Nothing reports when the
// last container that was started by hand leaves a node-local network.
const prunePeriod = time.Minute

// runPruner removes networks from the engine that this node no longer needs. It retries while
// tasks on them are still ending.
func (a *Agent) runPruner(ctx context.Context) error {
	var retry <-chan time.Time
	period := time.NewTicker(prunePeriod)
	defer period.Stop()
	for attempt := 0; ; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-a.prunes:
			attempt = 0
		case <-period.C:
		case <-retry:
		}
		keep, settled := a.cluster.networkIDs()
		keep = a.attaching.withHeld(keep)
		err := a.cfg.Engine.PruneNetworks(ctx, keep)
		if err != nil && !errdefs.IsUnavailable(err) && ctx.Err() == nil {
			a.log.Warn("cannot remove unused networks", "error", err)
		}
		if retry = nil; !settled || errdefs.IsUnavailable(err) {
			attempt++
			retry = time.After(a.cfg.Backoff.Delay(attempt))
		}
	}
}
