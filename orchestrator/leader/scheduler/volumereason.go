package scheduler

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// explainHome returns the error of a task that cannot run where its data is, with the ways out.
func (l *Loop) explainHome(h home, req *requirements, now time.Time) string {
	c := h.first()
	n, other := l.nodes[c.NodeID], h.Missing(c.NodeID)
	if l.rejoined(n) {
		return fmt.Sprintf("%s (%s%s is on node %s, which has left and joined again; remove its former entry: meshctl node rm %s)",
			NoNode, VolumeAway, c.Name, c.Hostname, n.ID)
	}
	why, remedy := explainNode(n, req)
	const empty = "start with an empty volume: meshctl volume release "
	otherwise := empty + c.Name
	if h.clone != "" {
		otherwise = "start with the copy on node " + h.clone + ", which may be OLD: meshctl volume release " + c.Name
	}
	if n != nil && placement.Open(n.Node) && req.rules.Allow(n.Node) && !hasResources(n, req) {
		if req.pin != nil {
			return fmt.Sprintf("%s%s to have room on node %s: other tasks are leaving it", tasklife.AwaitsVolume, c.Name, c.Hostname)
		}
		otherwise = "reserve less"
	}
	if h.guest && n != nil && up(n.Node) { // a release would take the data from its owner
		otherwise = "give this service a separate copy with the label " + label.Volume + "=" + volumes.Anywhere
	}
	if h.oldCopy != "" && (n == nil || !up(n.Node)) {
		remedy += ", " + h.oldCopy
	}
	switch wait, leaving := l.mover.delays[c.NodeID][c.Name]; {
	case other != nil:
		why, remedy, otherwise = fmt.Sprintf("but volume %s is on node %s", other.Name, other.Hostname), "mount only one of them", empty+other.Name
	case (n == nil || !up(n.Node)) && h.member && h.clone == "":
		if h.backup.ID != "" {
			remedy += ", restore its backup if no other member has the data"
		}
		otherwise = "if the other members replicate it, " + otherwise
	case (n == nil || !up(n.Node)) && h.backup.ID != "":
		age, until := roughAge(h.backup.Time, now)
		l.recheckAt = control.Earlier(l.recheckAt, until)
		otherwise = fmt.Sprintf("go back to the newest backup, which is %s old: meshctl volume restore %s", age, c.Name)
		if n == nil {
			remedy += fmt.Sprintf(", go back to the newest backup, which is %s old (meshctl volume restore %s)", age, c.Name)
			otherwise = "give the data up: meshctl volume release " + c.Name
		}
	case n == nil || !up(n.Node):
		why += ", and it has no backup"
	case wait.passing:
		return fmt.Sprintf("%s%s to leave node %s: %s", tasklife.AwaitsVolume, c.Name, c.Hostname, wait.reason)
	case leaving:
		why, otherwise = why+", and cannot move because "+wait.reason, "choose a node: meshctl volume move "+c.Name+" --to NODE"
	case n.Supports(capability.VolumeOps) && (c.Options == 0 || c.Options == volumes.Checksum("local", nil)): // a bound directory cannot move
		remedy += ", use meshctl volume move"
	}
	return fmt.Sprintf("%s (%s%s is on node %s, %s; %s, or %s)", NoNode, VolumeAway, c.Name, c.Hostname, why, remedy, otherwise)
}

// rejoined reports whether a node has left, and another one has its hostname now. That one inherits the volumes when n is removed.
func (l *Loop) rejoined(n *node) bool {
	if n == nil || up(n.Node) || n.Why() != reasons.Left {
		return false
	}
	for _, other := range l.nodes {
		if up(other.Node) && other.Hostname() == n.Hostname() {
			return true
		}
	}
	return false
}

// explainLoss returns the error of a task whose data is missing, and until when it is true. Both are zero if nothing is missing.
func explainLoss(v *store.View, h volumes.Home) (reason string, until time.Time) {
	i := slices.IndexFunc(h.Volumes, func(copies []*store.Volume) bool { return copies[0].Missing })
	if i < 0 || !h.Required {
		return "", until
	}
	c, backup := h.Volumes[i][0], ""
	if b := volumes.NewestBackup(v, c); b.ID != "" {
		backup, until = roughAge(b.Time, time.Now())
		backup = "the newest backup, which is " + backup + " old"
	}
	return fmt.Sprintf("%s (%s; %s)", NoNode, volumes.Loss(c), volumes.LossAdvice(v, c, backup)), until
}

// explainNode returns why a node does not take a task, and what to do about it. n is nil if it was removed.
func explainNode(n *node, req *requirements) (why, remedy string) {
	switch {
	case n == nil:
		return "which was removed from the swarm", "let the machine join again with its old disk"
	case !up(n.Node):
		return "which " + unavailable(n.Node), "bring the node back"
	case !placement.Open(n.Node):
		return "whose availability is " + string(n.Spec.Availability), "set it to active"
	case !req.rules.Allow(n.Node):
		return "which the constraints or the platform of the service exclude", "change them"
	case !hasPlugins(n, req):
		return "which cannot run the task: " + explainPlugins([]*node{n}, req), "install or enable it there"
	case req.fits(n):
		return "", ""
	}
	return "which has no room: " + filters[req.firstFailed(n)].explain([]*node{n}, req), "make room there"
}

// roughAge describes the time since a moment, and returns until when that text is true. Each new text has to be stored.
func roughAge(since, now time.Time) (text string, until time.Time) {
	const day = 24 * time.Hour
	age := max(0, now.Sub(since))
	step, unit, name := day, day, "days"
	switch {
	case age < time.Hour:
		step, unit, name = 10*time.Minute, time.Minute, "minutes"
	case age < 2*day:
		step, unit, name = time.Hour, time.Hour, "hours"
	}
	bound := age.Truncate(step) + step
	return fmt.Sprintf("less than %d %s", bound/unit, name), since.Add(bound)
}

// WaitsForVolume splits the error of a task that waits for the node with its volume into the reason and the ways out. Both are empty for
// other errors.
func WaitsForVolume(taskErr string) (reason, advice string) {
	text, waits := strings.CutPrefix(taskErr, NoNode+" ("+VolumeAway)
	reason, advice, ok := strings.CutLast(text, "; ")
	if !waits || !ok {
		return "", ""
	}
	return VolumeAway + reason, strings.TrimSuffix(advice, ")")
}
