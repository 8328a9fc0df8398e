package checks

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/absence"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/volumes/renames"
)

const (
	// A slot crashes again and again if two of its tasks end within quickLoop, or three within slowLoop.
	quickLoop, slowLoop = 2 * time.Minute, time.Hour
	// The loop is over when its slot has not crashed for quietGaps times the interval of the crashes, and at least for minQuiet. So a
	// program that only crashes until its database is up causes no message.
	quietGaps, minQuiet = 3, 20 * time.Second
	// shortRun is the time, with the restart delay, below which a task has ended early. Even an exit without an error is then a crash.
	shortRun = 30 * time.Second
	// maxRecovery is how long a slot may stay empty after a single failure.
	maxRecovery = 20 * time.Second
	// memoryNotice is how long a single kill for memory is listed.
	memoryNotice = 10 * time.Minute
	// errorsNotice is how long a completed update that failed requests is listed. Nothing compares the versions after its end.
	errorsNotice = time.Hour
	// maxHold is how long a new version may wait for other services and its hooks.
	maxHold = time.Hour
	// maxReaped limits the tasks that are remembered for each service.
	maxReaped = 16
)

// serviceCheck finds at most one problem with the tasks and the update of each service, since one fault has several symptoms in turn.
func serviceCheck() check.Check {
	reaped := map[string][]*store.Task{} // a short history of tasks must not hide a crash loop
	return check.Check{
		Keys: func(v *store.View) []string { return check.KeysOf(v.Services()) },
		Observe: func(e store.Event, touch func(string)) {
			switch o := e.Object().(type) {
			case *store.Service:
				touch(o.ID)
			case *store.Conditions:
				old, _ := e.Old.(*store.Conditions)
				for _, is := range slices.Concat(o.List, cmp.Or(old, o).List) {
					touch(is.Service)
				}
			case *store.Task:
				touch(o.ServiceID)
				if e.New == nil && (tasklife.Failed(o) || o.Status.State == swarm.TaskStateComplete && o.JobIteration == nil) {
					kept := reaped[o.ServiceID]
					reaped[o.ServiceID] = append(kept[max(len(kept)+1-maxReaped, 0):], o)
				}
			}
		},
		Find: func(c *check.Case, id string) {
			if s := c.Service(id); s != nil {
				newServiceCase(c, s, reaped[id]).evaluate()
			} else {
				delete(reaped, id)
			}
		},
	}
}

func (sc *serviceCase) evaluate() {
	if sc.service.Why().Skipped { // it is not meant to run
		return
	}
	sc.reportLostPrimary()
	update := sc.stoppedUpdate()
	var f *check.Finding
	for _, found := range []*check.Finding{
		sc.unclearPrimary(), sc.unstopped(), sc.ailing(),
		sc.inAnySlot(sc.acuteLoop), sc.inAnySlot(sc.longWait), sc.inAnySlot(sc.crashLoop),
		sc.inAnySlot(sc.emptySlot), sc.inAnySlot(sc.killedForMemory), update,
		sc.inAnySlot(sc.lateWake), sc.stuckHook(), sc.runsNowhere(), sc.uncreated(), sc.worseVersion(), sc.overdueJob(),
	} {
		if f == nil || found != nil && f.Severity == store.SeverityNote {
			f = found
		}
	}
	if f == nil {
		sc.awaitRecovery()
		return
	}
	s := sc.service
	if before, output, found := strings.Cut(f.Cause, agent.ErrUnhealthy.Error()); found {
		f.Cause, f.Output = before+"its health check fails", strings.Trim(output, ": ")
	}
	if f != update && services.Paused(s) {
		f.Severity, f.Cause = store.SeverityError, f.Cause+"; its update has stopped"
		f.Advice += fmt.Sprintf(". To return to the previous version: `docker service rollback %s`", s.Spec.Name)
	}
	f.ID, f.Subject, f.Check = check.TasksFail(s.ID), check.OfService(s), cmp.Or(f.Check, check.TopicTasks)
	f.Cause, f.Brief = "service "+s.Spec.Name+f.Cause+shortagesOf(sc.Case, s), s.Spec.Name+cmp.Or(f.Brief, f.Cause)
	f.CausedBy = append(f.CausedBy, sc.failedDependencies()...)
	f.CausedBy = append(f.CausedBy, RenameConflict(s), lostImage(sc.View, s))
	sc.Report(*f)
}

// inAnySlot returns the first finding about a slot, or nil. The Cause and Brief of such findings continue the name of the service.
func (sc *serviceCase) inAnySlot(find func(*slot) *check.Finding) *check.Finding {
	for _, s := range sc.slots {
		if f := find(s); f != nil {
			return f
		}
	}
	return nil
}

// awaitRecovery keeps a problem open until all replicas run or the job has succeeded. That a new attempt has begun is no all-clear.
func (sc *serviceCase) awaitRecovery() {
	well := sc.done
	if !sc.finite {
		well += sc.running
	}
	if p := sc.Problem(check.TasksFail(sc.service.ID)); p != nil && (well < sc.wanted || sc.finite && sc.runBegins()) {
		sc.Report(check.Finding{Problem: *p})
	}
}

// runBegins reports whether a job has just changed, and may be about to get its tasks.
func (sc *serviceCase) runBegins() bool {
	return len(sc.slots) == 0 && !sc.Passed(sc.service.UpdatedAt.Add(maxExplained))
}

// failedDependencies returns the problems of the services that this one needs, and of which no task runs.
func (sc *serviceCase) failedDependencies() (ids []string) {
	for _, d := range order.Dependencies(sc.service) {
		if other := d.Find(sc.service, sc.ServiceByName); other != nil {
			if theirs := newServiceCase(sc.Case, other, nil); theirs.running+theirs.done == 0 || services.Paused(other) || theirs.inAnySlot(theirs.crashLoop) != nil {
				ids = append(ids, check.TasksFail(other.ID))
			}
		}
	}
	return ids
}

// failed returns a finding that explains the error of a task.
func (sc *serviceCase) failed(t *store.Task, reason, brief string) *check.Finding {
	failure := failureOf(sc.View, sc.service, t)
	says, advice := explain(failure)
	if obstacle := absence.Obstacle(sc.View, sc.service); obstacle != "" && tasklife.Started(t) {
		advice = obstacle + ": start meshd there. If that does not help, " + advice
	}
	f := &check.Finding{
		Brief: brief, Problem: store.Problem{Reason: reason, Severity: sc.severity(), Cause: brief + ": " + says, Advice: advice, Task: t.ID},
	}
	if c := t.Status.ContainerStatus; c != nil {
		f.Logs = c.ContainerID != "" && tasklife.Ended(t)
	}
	if failure.why.Has(reasons.Unhealthy) {
		_, output, _ := strings.Cut(failure.err, agent.ErrUnhealthy.Error())
		f.Reason, f.Output = catalog.Unhealthy, strings.Trim(output, ": ")
	} else if failure.why.Has(reasons.OutOfMemory) {
		f.Reason = catalog.OutOfMemory
	}
	return f
}

func (sc *serviceCase) severity() store.Severity {
	if sc.running == 0 {
		return store.SeverityError
	}
	return store.SeverityWarning
}

// shortfall says what the service lacks.
func (sc *serviceCase) shortfall() string {
	switch {
	case sc.finite:
		return " has not finished"
	case sc.running >= sc.wanted:
		return " cannot replace a task"
	}
	return fmt.Sprintf(" has %d of %d tasks", sc.running, sc.wanted)
}

// acuteLoop reports a crash loop, unless the slot serves again or has no node. Past crashes must not hide why a task waits now.
func (sc *serviceCase) acuteLoop(s *slot) *check.Finding {
	if s.serving || s.next != nil && s.next.NodeID == "" {
		return nil
	}
	return sc.crashLoop(s)
}

func (sc *serviceCase) crashLoop(s *slot) *check.Finding {
	if len(s.crashes) < 2 || s.done || !s.serving && s.next == nil && !tasklife.Wanted(s.last) {
		return nil
	}
	last := s.crashes[0]
	gap := last.UpdatedAt.Sub(s.crashes[1].UpdatedAt)
	looping := gap < quickLoop || len(s.crashes) > 2 && last.UpdatedAt.Sub(s.crashes[2].UpdatedAt) < slowLoop
	if !looping || sc.Passed(last.UpdatedAt.Add(min(max(quietGaps*gap, minQuiet), slowLoop))) {
		return nil
	}
	f := sc.failed(last, catalog.CrashLoop, " crashes again and again")
	if last.Status.State == swarm.TaskStateRejected || last.Why().Has(reasons.StartFailed) {
		f = sc.failed(last, catalog.StartFailed, " cannot start its tasks")
	}
	f.Severity, f.Since = store.SeverityError, s.crashes[1].UpdatedAt
	return f
}

// emptySlot reports a replica whose task has ended, and whose successor is late or will never come.
func (sc *serviceCase) emptySlot(s *slot) *check.Finding {
	if s.serving || s.done || s.last == nil || sc.running+sc.done >= sc.wanted {
		return nil
	}
	failed := slices.Contains(s.crashes, s.last) && (tasklife.Failed(s.last) || s.next == nil)
	again := fmt.Sprintf("start it again: `docker service update --force %s`", sc.service.Spec.Name)
	var f *check.Finding
	switch {
	case failed && s.next == nil && sc.Passed(s.last.UpdatedAt.Add(maxExplained)):
		f = sc.failed(s.last, catalog.TaskFailed, sc.shortfall())
		f.Cause, f.Advice = f.Cause+"; the restart policy allows no further attempt", f.Advice+". Then "+again
	case failed && sc.Passed(s.last.UpdatedAt.Add(maxRecovery)):
		f = sc.failed(s.last, catalog.TaskFailed, sc.shortfall())
	case s.next == nil && sc.hasUnknownResult(s.last):
		f = &check.Finding{Brief: " has lost a task", Problem: store.Problem{
			Reason: catalog.TaskFailed, Severity: sc.severity(), Task: s.last.ID,
			Cause:  " has lost a task with its node. The result is unknown, and the restart policy allows no further attempt",
			Advice: "check what the task has done, and if necessary " + again,
		}}
	case sc.coming > 0, tasklife.IsJob(sc.service.Spec.Mode), sc.service.Hold != nil, sc.heldForVolume(s.last), !sc.Passed(s.last.UpdatedAt.Add(maxRecovery)):
		return nil
	default:
		f = &check.Finding{Brief: sc.shortfall(), CausedBy: []string{check.NodeDown(s.last.NodeID)}, Problem: store.Problem{
			Reason: catalog.ReplicasMissing, Severity: sc.severity(), Task: s.last.ID,
			Cause:  sc.shortfall() + ": a task was stopped or lost, and has no successor",
			Advice: "check its restart policy, and " + again,
		}}
	}
	f.Since = s.last.UpdatedAt
	return f
}

// runsNowhere reports a global service without tasks. Unless it has lost a node, that may be what the user wants.
func (sc *serviceCase) runsNowhere() *check.Finding {
	if s := sc.service; s.Spec.Mode.Global == nil || s.Hold != nil || len(sc.slots) > 0 {
		return nil
	}
	f := &check.Finding{For: maxRecovery, Problem: store.Problem{
		Reason: catalog.ReplicasMissing, Severity: store.SeverityNote, Cause: " runs on no node",
		Advice: "compare its constraints with the nodes: `docker node ls`",
	}}
	for t := range sc.EachTaskOfService(sc.service.ID) {
		if n := sc.Node(t.NodeID); !withdrawn(n) && !placement.Reached(n) {
			f.Severity, f.For, f.CausedBy = store.SeverityError, 0, append(f.CausedBy, check.NodeDown(n.ID))
		}
	}
	slices.Sort(f.CausedBy)
	return f
}

// uncreated reports replicas for which the leader creates no tasks.
func (sc *serviceCase) uncreated() *check.Finding {
	s := sc.service
	if len(sc.slots) >= sc.wanted || sc.coming > 0 || sc.finite || s.Hold != nil || !sc.Passed(s.UpdatedAt.Add(maxRecovery)) {
		return nil
	}
	return &check.Finding{Brief: sc.shortfall(), For: maxRecovery, Problem: store.Problem{
		Reason: catalog.ReplicasMissing, Severity: sc.severity(), Cause: sc.shortfall() + ": the leader creates no further ones",
		Advice: "the swarm may be at its limit of tasks: scale services down, or use `meshctl swarm update --max-tasks NUMBER`",
	}}
}

func (sc *serviceCase) heldForVolume(t *store.Task) bool {
	op := sc.VolumeOp(t.HeldBy)
	return op != nil && !op.Ended()
}

func (sc *serviceCase) killedForMemory(s *slot) *check.Finding {
	if len(s.crashes) == 0 || s.done || !s.crashes[0].Why().Has(reasons.OutOfMemory) {
		return nil
	}
	t := s.crashes[0]
	f := sc.failed(t, "", " has lost a task")
	if f.Reason != catalog.OutOfMemory || sc.Passed(t.UpdatedAt.Add(memoryNotice)) {
		return nil
	}
	f.Severity, f.Since = store.SeverityError, t.UpdatedAt
	return f
}

// worseVersion reports an update that was not stopped although it fails more requests.
func (sc *serviceCase) worseVersion() *check.Finding {
	u, figures := sc.service.UpdateStatus, sc.service.Why().Warning
	if figures == "" || u.CompletedAt != nil && sc.Passed(u.CompletedAt.Add(errorsNotice)) {
		return nil
	}
	const brief = " fails more requests since its update"
	return &check.Finding{Brief: brief, Problem: store.Problem{
		Check: "deploys", Reason: catalog.UpdateErrors, Severity: store.SeverityWarning, Cause: brief + ": " + figures,
		Advice: fmt.Sprintf("find the reason: `docker service logs %s`. To return to the previous version: `docker service rollback %[1]s`", sc.service.Spec.Name),
	}}
}

// stoppedUpdate reports a new version that will not run without the user. Its service looks healthy while the old version runs.
func (sc *serviceCase) stoppedUpdate() *check.Finding {
	s, u := sc.service, sc.service.UpdateStatus
	if u == nil || services.Tasks(s.Spec.Mode, 1) == 0 {
		return nil
	}
	f := &check.Finding{Problem: store.Problem{
		Check: "deploys", Reason: catalog.UpdateStopped, Severity: store.SeverityError, Cause: ": " + u.Message,
	}}
	failed, why := s, s.Why()
	for _, dep := range order.Dependencies(s) {
		if other := dep.Find(s, sc.ServiceByName); other != nil && other.Spec.Name == why.Service {
			failed, f.For, f.CausedBy = other, 2*maxExplained, []string{check.TasksFail(other.ID)} // its failure is found later
		}
	}
	find := fmt.Sprintf("find the reason: `docker service ps --no-trunc %s`", failed.Spec.Name)
	if why.FailedRequests {
		find = fmt.Sprintf("find the reason: `docker service logs %s`", s.Spec.Name)
	}
	switch {
	case why.Undoes:
		return nil
	case services.Paused(s):
		f.Brief = " has stopped its update"
		f.Advice = find + fmt.Sprintf(". Then correct the cause and deploy again, or roll back: `docker service rollback %s`", s.Spec.Name)
	case why.RolledBack:
		_, because, _ := strings.Cut(u.Message, services.RolledBack)
		f.Reason, f.Severity, f.Brief = catalog.RolledBack, store.SeverityWarning, " was rolled back"
		f.Cause, f.Advice = " was rolled back to its previous version "+because, find+". Then deploy again"
		f.Cause = strings.Join(append([]string{f.Cause}, renames.LeftByFailure(sc.View, s)...), "; ")
	case !order.Waits(s):
		return nil
	case why.Missing && sc.Passed(s.Hold.Since.Add(maxExplained)):
		f.Reason, f.Advice = catalog.DeployWaits, "create that service, or correct the label mesh.after"
	case sc.Passed(s.Hold.Since.Add(maxHold)):
		f.Reason, f.Severity, f.Advice = catalog.DeployWaits, store.SeverityWarning, find
	default:
		return nil
	}
	return f
}

// lostImage returns the ID of the problem that no node has the image of a service, or "" if one has.
func lostImage(v *store.View, s *store.Service) string {
	if o := v.Image(sources.Parse(sources.ImageOf(&s.Spec.TaskTemplate)).Key()); o == nil || len(sources.Available(v, o)) > 0 {
		return ""
	}
	return check.ID(store.KindService, s.ID, "images", "")
}

// RenameConflict returns the ID of the problem that a service waits for the data of its former self.
func RenameConflict(s *store.Service) string {
	return check.ID(store.KindService, s.ID, "deploys", catalog.RenameConflict)
}
