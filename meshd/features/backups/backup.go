package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/features/backups/snapshots"
	"github.com/meshd/meshd/meshd/features/backups/target"
	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/meshd/features/volumes/operations"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/schedule"
)

// taskTimeout is how long a backup waits for a task to become healthy.
const taskTimeout = 5 * time.Minute

func conflict(format string, args ...any) error {
	return errdefs.ErrConflict.WithMessage(fmt.Sprintf(format, args...))
}

// planBackup returns the operation that backs up a volume on request. node may be empty.
func planBackup(v *store.View, name, node string) (*store.VolumeOp, error) {
	c, err := volumes.Resolve(v, name, node)
	switch {
	case err != nil:
		return nil, err
	case c.Remote:
		return nil, conflict("volume %s is not on the disk of node %s", name, c.Hostname)
	case c.Stale:
		return nil, conflict("volume %s on node %s is an outdated copy", name, c.Hostname)
	}
	set := schedule.SetWith(v, c)
	if why := set.Obstacle(v); why != "" {
		return nil, conflict("cannot back up volume %s: %s", name, why)
	}
	return backupOf(set, store.ByRequest), nil
}

// actions carries out backups and restores on the leader.
type actions struct {
	Store  *store.Store
	Target *target.Server
	Disks  disk.Client
}

// backUpAction returns the action for store.BackUpVolumes.
func (a actions) backUpAction() operations.Action {
	return operations.Action{Copy: a.backUp, Ended: recordAttempt}
}

// job is one attempt of a backup. entries and grants have the order of order.Volumes.
type job struct {
	order     snapshots.Backup
	entries   []target.Backup
	grants    []*target.Grant
	mayShrink bool
}

func (a actions) backUp(ctx context.Context, r *operations.Run) error {
	if err := setPhase(ctx, r, store.OpCopying); err != nil || r.Op().Backups != nil { // an earlier leader may have got that far
		return err
	}
	var j job
	if err := await(ctx, r, j.prepare); err != nil {
		return err
	}
	for i, e := range j.entries {
		r.Report(operations.Progress{Step: "preparing the repository"})
		g, err := a.Target.Grant(ctx, e.Repository, r.Op().From, target.Append)
		if err != nil {
			return err
		}
		defer g.Close()
		j.grants, j.order.Volumes[i].Repository = append(j.grants, g), snapshots.Repository{URL: g.URL, Password: g.Password}
	}
	a.Store.View(j.setAges)
	result, err := a.give(ctx, r, j.order)
	if err != nil {
		return withCause(err, j.grants...)
	}
	if err := a.accept(ctx, r, &j, result); err != nil {
		return err
	}
	for _, e := range j.entries {
		_ = a.Target.Expire(ctx, e.Repository, schedule.PolicyOf(e.Keep)) // it stores its failure, and the backup is good
	}
	return nil
}

// await waits for tasks until cond returns "" or an error.
func await(ctx context.Context, r *operations.Run, cond func(*store.View, *store.VolumeOp) (string, error)) error {
	ctx, cancel := context.WithTimeout(ctx, taskTimeout)
	defer cancel()
	var waitsFor string
	err := r.Await(ctx, func(v *store.View, op *store.VolumeOp) (_ string, err error) {
		waitsFor, err = cond(v, op)
		return waitsFor, err
	})
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("timed out waiting for %s", waitsFor)
	}
	return err
}

// prepare fills in the job. It returns what the backup has to wait for, or "".
func (j *job) prepare(v *store.View, op *store.VolumeOp) (waitsFor string, err error) {
	var labels map[string]string
	s := v.ServiceByName(op.Service)
	if op.Cause == store.BySchedule {
		labels = schedule.LabelsOf(v, s)
	} else if s != nil {
		labels = s.Spec.Labels
	}
	settings, err := schedule.SettingsOf(labels)
	if err != nil {
		return "", err
	}
	*j = job{mayShrink: settings.MayShrink, order: snapshots.Backup{Op: op.ID, Mode: snapshots.Mode(settings.Mode), MaxPause: settings.MaxPause}}
	if err := j.addVolumes(v, op); err != nil {
		return "", err
	}
	if settings.Before != "" {
		if j.order.Container, waitsFor = containerOf(v, s, op); j.order.Container != "" {
			j.order.Before = settings.Before
		}
	}
	if waitsFor == "" && j.order.Mode == snapshots.Stop {
		return volumes.Ready(v, op)
	}
	return waitsFor, nil
}

func (j *job) addVolumes(v *store.View, op *store.VolumeOp) error {
	// The restore of one replica must not replace a volume that it shares with the others on its node.
	groups := map[string][]string{}
	for _, name := range op.Volumes {
		c := v.Volume(name, op.From)
		if c == nil || c.Stale || c.Missing {
			return fmt.Errorf("volume %s is not on node %s any more", name, operations.Hostname(v, op.From))
		}
		r := schedule.RepositoryOf(v, op.Service, c)
		groups[r.Hostname] = append(groups[r.Hostname], r.Path)
		j.order.Volumes = append(j.order.Volumes, snapshots.Volume{Name: name, Mark: c.Mark, Snapshot: r.Newest.ID})
		j.entries = append(j.entries, target.Backup{
			VolumeBackup: store.VolumeBackup{Repository: r.Path, Lineage: c.Lineage()}, Volume: name, Service: r.Service, Hostname: r.Hostname, Node: c.Hostname,
		})
	}
	for i, e := range j.entries {
		j.entries[i].Group = strings.Join(groups[e.Hostname], " ")
	}
	return nil
}

// containerOf returns the container of a service that runs with the volumes of a backup. Both results are empty if no task should run.
func containerOf(v *store.View, s *store.Service, op *store.VolumeOp) (id, waitsFor string) {
	for _, set := range schedule.SetsOf(v, s) {
		mounted := set.Names()
		switch other := slices.ContainsFunc(op.Volumes, func(name string) bool { return !slices.Contains(mounted, name) }); {
		case other || set.NodeID != op.From || set.Task == nil:
		case s.Asleep() || set.Starting() || set.Task.Status.ContainerStatus == nil:
			waitsFor = "a healthy task of " + s.Spec.Name + " to run " + label.BackupBefore
		default:
			return set.Task.Status.ContainerStatus.ContainerID, ""
		}
	}
	return "", waitsFor
}

// give lets the node make the backup, and stops and starts the tasks when it asks for that. It waits until they are healthy again, so that
// the next replica does not stop too early.
func (a actions) give(ctx context.Context, r *operations.Run, order snapshots.Backup) (snapshots.Result, error) {
	working, cancel := context.WithCancel(ctx)
	defer cancel()
	var failure error
	var outage chan time.Duration
	result, err := snapshots.BackUp(working, a.Disks, r.Op().From, order, func(p disk.Progress) {
		r.Report(operations.Progress(p))
		switch {
		case failure != nil:
		case p.Step == snapshots.StepHold && order.Mode == snapshots.Stop && outage == nil:
			failure, outage = setPhase(ctx, r, store.OpHolding), make(chan time.Duration)
			go func() { outage <- a.awaitRestart(working, r.Op().ID, order.MaxPause+taskTimeout) }()
		case p.Step == snapshots.StepUpload:
			failure = setPhase(ctx, r, store.OpCopying)
		}
		if failure != nil {
			cancel()
		}
	})
	if failure = cmp.Or(failure, setPhase(ctx, r, store.OpCopying)); failure != nil || errdefs.IsUnavailable(err) {
		cancel()
	}
	if outage != nil {
		r.Report(operations.Progress{Step: "waiting for the tasks to become healthy"})
		finished := time.Now()
		result.Held = <-outage
		result.Age += time.Since(finished)
	}
	return result, cmp.Or(failure, err)
}

// awaitRestart returns how long it took until the tasks that an operation stops were healthy again, up to a limit.
func (a actions) awaitRestart(ctx context.Context, id string, limit time.Duration) time.Duration {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_ = a.Store.Await(ctx, func(v *store.View) bool { // the backup is good in any case
		op := v.VolumeOp(id)
		return op == nil || op.Phase != store.OpHolding && volumes.Healthy(v, op) == ""
	})
	return time.Since(began)
}

// setPhase stops the tasks of a backup with store.OpHolding, and lets them start with store.OpCopying.
func setPhase(ctx context.Context, r *operations.Run, phase store.VolumePhase) error {
	if r.Op().Phase == phase {
		return nil
	}
	return r.Update(ctx, func(tx *store.Tx, op *store.VolumeOp) error {
		if waitsFor, err := volumes.Ready(tx.View, op); phase == store.OpHolding && (waitsFor != "" || err != nil) {
			return cmp.Or(err, errdefs.ErrUnavailable.WithMessage("waiting for "+waitsFor))
		}
		op.Phase, op.Since = phase, time.Now().UTC()
		return nil
	})
}

// withCause adds the failure of the target to an error of a node, which knows only a status code.
func withCause(err error, grants ...*target.Grant) error {
	for _, g := range grants {
		if cause := g.Err(); cause != nil && err != nil {
			return fmt.Errorf("backup target: %w (%w)", cause, err)
		}
	}
	return err
}

// accept adds the snapshots to the lists of backups.
func (a actions) accept(ctx context.Context, r *operations.Run, j *job, result snapshots.Result) error {
	moment, made, size := time.Now().UTC().Add(-result.Age), map[string]store.VolumeBackup{}, int64(0)
	service := r.Op().Service
	for i := range j.entries {
		e := &j.entries[i]
		s := result.Snapshots[e.Volume]
		e.ID, e.Time, e.Size, e.Added = s.ID, moment, s.Size, s.Added
		earlier, err := a.Target.List(ctx, e.Repository)
		if err != nil {
			return err
		}
		a.Store.View(func(v *store.View) {
			summary := cmp.Or(v.Repository(e.Repository), &store.Repository{})
			e.Keep, e.Compared = retentionOf(v, v.ServiceByName(service), summary, earlier), true
			if !j.mayShrink {
				e.Loss = schedule.LossOf(predecessor(summary, earlier, e.Lineage), e.VolumeBackup, slices.Contains(result.Renewed, e.Volume))
			}
		})
		if err := j.grants[i].Accept(ctx, *e); err != nil {
			return err
		}
		made[e.Volume], size = e.VolumeBackup, size+s.Size
	}
	return r.Update(ctx, func(_ *store.Tx, op *store.VolumeOp) error {
		op.Backups, op.Bytes, op.Held = made, size, result.Held
		return nil
	})
}

// recordAttempt stores the outcome of a backup in its repositories, from which the schedule continues.
func recordAttempt(tx *store.Tx, op *store.VolumeOp) {
	for _, name := range op.Volumes {
		c := tx.Volume(name, op.From)
		if c == nil || !schedule.HasTarget(tx.View) || op.Error != "" && op.Cancel != "" && op.Cause == store.ByRequest {
			continue
		}
		r := schedule.RepositoryOf(tx.View, op.Service, c)
		if r.Backup = (store.Attempt{At: op.Since, Error: op.Error}); tx.Repository(r.Path) == nil {
			tx.Create(&r)
		} else {
			tx.Update(&r)
		}
	}
}
