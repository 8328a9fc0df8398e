package reasons

import (
	"cmp"
	"strings"

	"github.com/moby/moby/api/types/swarm"
)

// Released nodes and clients write and read these texts, so they must not change.

// Beginnings of errors that are no failures.
const UncheckedText, AwakeText, SurplusText = "needs a health check: ", "awake: ", "scaled down: "

// ResultUnknownText is the error of a task with ResultUnknown.
const ResultUnknownText = "the result is unknown, because its node has not returned"

// UndoesText begins the message of a paused update with Undoes.
const UndoesText = "update paused and about to roll back, "

// RolledBackText precedes the cause in the message of a rollback that a failure has begun, once it is complete.
const RolledBackText = "rollback completed: "

// CauseOfRollback returns the part of an update's message that says why it is rolled back. It is the same before and after the end.
func CauseOfRollback(u swarm.UpdateStatus) string {
	return strings.TrimPrefix(u.Message, RolledBackText)
}

// TaskFromText returns the reasons of a status that has none stored.
func TaskFromText(s swarm.TaskStatus) (r Task) {
	switch {
	case s.Message == "cannot start beside the previous task":
		r = NeedsStopFirst
	case s.Message == "serves, because no task is healthy":
		r = ServesUnhealthy
	case s.Message == "sleeping":
		r = Sleeping
	}
	if s.Err == "" {
		return r
	}
	for _, t := range beginnings {
		if strings.HasPrefix(s.Err, t.text) {
			return r | t.reason
		}
	}
	text, _, unhealthy := strings.Cut(s.Err, "dockerexec: unhealthy container") // the check's output follows, and may be anything
	if unhealthy {
		r |= Unhealthy
	}
	for _, t := range parts {
		if strings.Contains(text, t.text) {
			r |= t.reason
		}
	}
	if s.State == swarm.TaskStatePreparing && strings.Contains(strings.ToLower(text), "image") {
		r |= PullRetried
	}
	return r
}

var beginnings, parts = []wording{
	{"pulling image", Pulling}, {"using the node's local image", LocalImage}, {"waiting for volume ", AwaitsVolume},
	{"waiting for task ", AwaitsStop}, {"a second server would corrupt the data", SecondServer}, {"waiting for the lease", AwaitsLease},
	{"starting container failed", StartFailed}, {"unhealthy, and left running", LeftUnhealthy}, {"stays awake: ", StaysAwake},
	{"no suitable node (volume ", VolumeAway}, {UncheckedText, Unchecked}, {AwakeText, Remark}, {SurplusText, Remark},
	{ResultUnknownText, ResultUnknown},
}, []wording{
	{"has not stopped yet", AwaitsStop}, {"have not exited yet", AwaitsStop}, {"out of memory", OutOfMemory},
	{"failed while it first filled ", FirstStart}, {"disk full on ", DiskFull},
}

type wording struct {
	text   string
	reason Task
}

// UpdateFromText returns the reason of a status that has none stored. u may be nil.
func UpdateFromText(u *swarm.UpdateStatus) (r Update) {
	if u == nil {
		return r
	}
	const noRoom = " (stop-first: no node has room for the old and the new task of a slot at once)"
	text := strings.Replace(CauseOfRollback(*u), noRoom, "", 1)
	own, _, _ := strings.Cut(text, ": ") // the error of a task may follow
	r = Update{
		Held:           u.State == swarm.UpdateStateUpdating && strings.HasPrefix(own, "waiting for "),
		Missing:        strings.HasSuffix(own, " to be created"),
		RolledBack:     strings.HasPrefix(own, "update rolled back "),
		Undoes:         strings.HasPrefix(own, UndoesText),
		Skipped:        own == "rollback completed; the service does not run again",
		FailedRequests: strings.HasSuffix(own, "due to failed requests"),
		TooFew:         strings.HasSuffix(text, "; too few requests to compare the versions"),
		NoRoom:         strings.Contains(u.Message, noRoom),
		Service:        cmp.Or(wordAfter(own, "waiting for service "), wordAfter(own, "because service ")),
	}
	if r.Service == "" {
		r.Task = wordAfter(own, "task ")
	}
	if u.State == swarm.UpdateStateUpdating || u.State == swarm.UpdateStateCompleted {
		_, r.Warning, _ = strings.Cut(text, "; warning: ")
	}
	return r
}

func wordAfter(text, mark string) string {
	_, rest, _ := strings.Cut(text, mark)
	return rest[:strings.IndexAny(rest+" ", " ,)")]
}

// NodeFromText returns the reason of a status that has none stored.
func NodeFromText(s swarm.NodeStatus) Node {
	switch {
	case s.Message == "the node left the swarm":
		return Left
	case strings.HasPrefix(s.Message, "conflict: "):
		return Conflict
	}
	return ""
}
