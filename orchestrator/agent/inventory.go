package agent

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// volumesRetry is the delay between attempts to report the volumes.
var volumesRetry = tick.Backoff{Min: time.Second, Max: 15 * time.Second, Jitter: true}

const (
	// volumesTimeout limits an attempt. The engine waits 15 seconds for each plugin that does not respond.
	volumesTimeout = time.Minute
	// A prune waits pruneTimeout for the managers, and a removal removeTimeout.
	pruneTimeout, removeTimeout = 20 * time.Second, 5 * time.Second
	// A removal waits newsDelay to learn that the tasks with its volume were removed, and then up to stopDelay for their containers.
	newsDelay, stopDelay = time.Second, 5 * time.Minute
)

// inventory is the state of the reports of this node's volumes.
type inventory struct {
	// due gets a value when the managers need a new report.
	due chan struct{}
	// turn has a value while a report is under way, so that an older one cannot overtake a newer one.
	turn chan struct{}
	// began is when the agent was created, and stamped when all volumes in use last got a stamp. turn protects it.
	began, stamped time.Time
	// announced is the last protocol.Message.Stamp.
	announced atomic.Int64
	// decision is the last reply that was not undecided, once there is one.
	decision atomic.Pointer[protocol.VolumeReply]

	mu sync.Mutex
	// written has the volumes whose tasks have started or ended since their last stamp.
	written map[string]bool
	// removed has the volumes that users have asked to remove, until a manager knows. The value says whether the engine has done so.
	removed map[string]bool
}

func newInventory() *inventory {
	i := &inventory{due: make(chan struct{}, 1), turn: make(chan struct{}, 1), removed: map[string]bool{}, written: map[string]bool{}}
	i.began = time.Now()
	i.decision.Store(&protocol.VolumeReply{Undecided: true})
	return i
}

// withRemoved calls fn with the lock held.
func (i *inventory) withRemoved(fn func(map[string]bool)) {
	i.mu.Lock()
	defer i.mu.Unlock()
	fn(i.removed)
}

// runVolumeReporter tells the manager of a session which named volumes this node has, and again after each change.
func (a *Agent) runVolumeReporter(ctx context.Context, addr string) error {
	for attempts := 0; ; {
		reply, changed, err := a.reportVolumes(ctx, addr)
		if attempts++; attempts == 1 && errdefs.IsInvalidArgument(err) {
			a.log.Warn("volumes rejected by the manager", "error", err)
		} else if err != nil {
			a.log.Debug("cannot report volumes, retrying", "error", err)
		}
		var retry <-chan time.Time
		switch {
		case reply.Undecided && a.inventory.decision.Load().Undecided && len(reply.Protected) > 0: // tasks may wait
			attempts, retry = 0, time.After(volumesRetry.Min)
		case err != nil || reply.Again || reply.Undecided:
			retry = time.After(volumesRetry.Delay(attempts))
		case len(reply.Protected) > 0:
			attempts, retry = 0, time.After(protocol.StampInterval)
		default:
			attempts = 0
		}
		for _, name := range reply.Abandoned {
			a.cfg.Engine.RemoveUnused(ctx, name)
		}
		for _, name := range reply.Unmarked {
			if a.cfg.Volumes != nil && a.cfg.Volumes.Mark(ctx, name) != "" {
				retry = time.After(volumesRetry.Min)
			}
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		case <-a.inventory.due:
		case <-retry:
		}
	}
}

func (a *Agent) reportVolumes(ctx context.Context, addr string) (reply protocol.VolumeReply, changed <-chan struct{}, err error) {
	ctx, cancel := context.WithTimeout(ctx, volumesTimeout)
	defer cancel()
	select {
	case a.inventory.turn <- struct{}{}:
		defer func() { <-a.inventory.turn }()
	case <-ctx.Done():
		return reply, nil, ctx.Err()
	}
	var done map[string]bool
	a.inventory.withRemoved(func(removed map[string]bool) { done = maps.Clone(removed) })
	list, changed, err := a.cfg.Engine.Volumes(ctx)
	report := protocol.VolumeReport{Volumes: list}
	if err == nil && a.cfg.Volumes != nil {
		report, err = a.cfg.Volumes.Report(ctx, list)
	}
	if err != nil {
		return reply, changed, err
	}
	a.inventory.withRemoved(func(removed map[string]bool) {
		report.Removed = slices.DeleteFunc(slices.Sorted(maps.Keys(removed)), func(name string) bool { // the engine may yet refuse
			return !removed[name] && slices.ContainsFunc(list, func(v protocol.Volume) bool { return v.Name == name })
		})
	})
	a.addHistory(&report)
	err = a.cfg.Client.Call(ctx, addr, protocol.PathVolumes, report, &reply)
	if err == nil {
		a.applyStamps(ctx, report, reply)
		a.inventory.withRemoved(func(removed map[string]bool) {
			maps.DeleteFunc(removed, func(name string, gone bool) bool { return gone && done[name] })
		})
	}
	return reply, changed, err
}

// reportNow sends a report for a user who waits.
func (a *Agent) reportNow(ctx context.Context, timeout time.Duration) (protocol.VolumeReply, error) {
	defer tick.Wake(a.inventory.due) // the reporter retries, and does what the reply asks for
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	addr := a.managers.current()
	if addr == "" {
		return protocol.VolumeReply{}, errNoManager
	}
	reply, _, err := a.reportVolumes(ctx, addr)
	return reply, err
}

// ProtectedVolumes asks a manager which volumes a prune must spare.
func (a *Agent) ProtectedVolumes(ctx context.Context) ([]string, error) {
	reply, err := a.reportNow(ctx, pruneTimeout)
	return reply.Protected, err
}

// GiveUpVolume calls remove, which reports whether the volume is gone, and repeats that while tasks with the volume are being removed.
// The managers then forget it, instead of taking it for lost. It reports whether they still had a record of it.
func (a *Agent) GiveUpVolume(ctx context.Context, name string, remove func() bool) bool {
	a.inventory.withRemoved(func(removed map[string]bool) { removed[name] = false })
	for began := time.Now(); ; {
		patience := a.patienceFor(name) // first, because the last container may go while the engine refuses
		if remove() {
			break
		}
		if time.Since(began) >= patience || !tick.Sleep(ctx, storagePoll) {
			a.inventory.withRemoved(func(removed map[string]bool) { delete(removed, name) })
			return false
		}
	}
	a.inventory.withRemoved(func(removed map[string]bool) { removed[name] = true })
	reply, err := a.reportNow(ctx, removeTimeout)
	if err != nil {
		a.log.Warn("cannot report a removed volume, retrying", "volume", name, "error", err)
	}
	return slices.Contains(reply.Forgotten, name)
}

// patienceFor returns how long it may take until the containers of tasks give a volume up, as after "stack rm".
func (a *Agent) patienceFor(name string) (patience time.Duration) {
	a.mu.Lock()
	workers := slices.Collect(maps.Values(a.workers))
	a.mu.Unlock()
	for _, w := range workers {
		spec := w.assignment().Task.Spec.ContainerSpec
		if spec == nil || !slices.ContainsFunc(spec.Mounts, func(m mount.Mount) bool { return m.Source == name || strings.Contains(m.Source, "{{") }) {
			continue
		}
		if goal := w.target(); goal.Gone || goal.Desired == swarm.TaskStateRemove {
			return stopDelay
		}
		patience = newsDelay
	}
	return patience
}

// The rest is the node's side of noticing that a disk has returned to a snapshot; see history.go in package volumes.

// witnessFile has the stamps of the only manager's volumes.
const witnessFile = "witnessed.json"

// noteWrites asks for new stamps on the volumes of a task.
func (w *worker) noteWrites() {
	i, names := w.agent.inventory, w.written()
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, name := range names {
		i.written[name] = true
		tick.Wake(i.due)
	}
}

func writtenBy(t protocol.Assignment) (names []string) {
	for _, v := range t.Volumes {
		if v.Writes {
			names = append(names, v.Name)
		}
	}
	return names
}

// addHistory adds what earlier replies have said to a report.
func (a *Agent) addHistory(report *protocol.VolumeReport) {
	report.Seen = a.inventory.decision.Load().Stamp
	if a.cfg.StateDir == "" {
		return
	}
	if err := durable.ReadJSON(filepath.Join(a.cfg.StateDir, witnessFile), &report.Witnessed); err != nil && !errors.Is(err, fs.ErrNotExist) {
		a.log.Warn("cannot read the stamps of the manager's volumes", "error", err)
	}
}

// applyStamps does what a reply allows. It asks for another report if a volume has a new stamp.
func (a *Agent) applyStamps(ctx context.Context, report protocol.VolumeReport, reply protocol.VolumeReply) {
	if reply.Undecided {
		return
	}
	if a.inventory.decision.Store(&reply); reply.Stamp.IsZero() || a.cfg.Volumes == nil {
		return
	}
	if a.cfg.StateDir != "" && !maps.EqualFunc(report.Witnessed, reply.Stamps, time.Time.Equal) {
		if err := durable.WriteJSON(filepath.Join(a.cfg.StateDir, witnessFile), reply.Stamps); err != nil {
			a.log.Warn("cannot save the stamps of the manager's volumes", "error", err)
		}
	}
	due := a.dueForStamp(reply)
	for _, v := range report.Volumes {
		if !due[v.Name] || v.Mark == "" || slices.Contains(reply.Invalid, v.Name) {
			continue
		}
		if err := a.cfg.Volumes.Stamp(ctx, v.Name, reply.Stamp); err != nil {
			a.log.Warn("cannot stamp volume", "volume", v.Name, "error", err)
		}
		tick.Wake(a.inventory.due)
	}
}

// dueForStamp returns the names of the volumes that need a stamp, once.
func (a *Agent) dueForStamp(reply protocol.VolumeReply) map[string]bool {
	i, workers := a.inventory, a.unfinished()
	i.mu.Lock()
	due := i.written
	i.written = map[string]bool{}
	i.mu.Unlock()
	if time.Since(i.stamped) < protocol.StampInterval {
		return due
	}
	i.stamped = time.Now()
	for _, w := range workers {
		state := w.current().State
		for _, name := range w.written() {
			due[name] = due[name] || (state == swarm.TaskStateStarting || state == swarm.TaskStateRunning) && slices.Contains(reply.Protected, name)
		}
	}
	return due
}

// checkAge returns an error until a manager has confirmed that the volumes of a task have the newest data.
func (i *inventory) checkAge(volumes []protocol.TaskVolume) error {
	decision := i.decision.Load()
	for _, v := range volumes {
		switch {
		case v.Mark == "":
		case decision.Undecided && time.Since(i.began) < protocol.DecideTimeout:
			return errdefs.ErrUnavailable.WithMessage("waiting for the nodes to confirm that volume " + v.Name + " has the newest data")
		case slices.Contains(decision.Outdated, v.Name):
			return errdefs.ErrUnavailable.WithMessage("volume " + v.Name + " has older data than the cluster knew")
		}
	}
	return nil
}
