package checks

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/absence"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// A node may be away for restartTime while its meshd restarts, and for rebootTime if it has announced its shutdown.
const restartTime, rebootTime = 10 * time.Second, 45 * time.Second

// namedTasks limits a list of tasks in the cause of a problem.
const namedTasks = 3

// plainVersion matches the versions that a problem may name. Nodes report their own.
var plainVersion = regexp.MustCompile(`^[\w.+~:-]{1,64}$`)

func nodeCheck() check.Check {
	return check.Check{
		Keys: func(v *store.View) []string { return check.KeysOf(v.Nodes()) },
		Observe: func(e store.Event, touch func(string)) {
			switch o := e.Object().(type) {
			case *store.Node:
				touch(o.ID)
			case *store.Conditions:
				touch(o.NodeID)
			case *store.Task:
				if o.Stranded {
					touch(o.NodeID)
				}
			}
		},
		Find: func(c *check.Case, id string) {
			if n := c.Node(id); n != nil {
				checkPresence(c, n)
				checkFullDisk(c, n)
			}
		},
	}
}

// checkPresence reports a node that does not take part in the cluster.
func checkPresence(c *check.Case, n *store.Node) {
	f := check.Finding{For: restartTime, Problem: store.Problem{
		Subject: check.OfNode(n), Check: check.TopicNode, Reason: catalog.NodeDown, Severity: store.SeverityError,
	}}
	name, manager := f.Subject.Name, n.Spec.Role == swarm.NodeRoleManager
	ref := name
	if n.Status.State != swarm.NodeStateReady { // it looks at all nodes
		ref = c.NodeRef(n.ID, name)
	}
	remove := fmt.Sprintf("`docker node rm %s`", ref)
	if manager {
		remove = fmt.Sprintf("`docker node demote %s`, then %s", ref, remove)
	}
	switch down := n.Status.State == swarm.NodeStateDown; {
	case n.Why() == reasons.Conflict:
		f.Reason, f.For, f.Cause = catalog.NodeConflict, 0, name+": "+n.Status.Message
		f.Advice = "give the machine a name and an address of its own, or remove the other node if it is gone: `docker node rm`"
	case down && n.Why() == reasons.Left:
		f.Severity, f.Cause, f.Advice = store.SeverityNote, name+" has left the swarm", "remove it from the list: "+remove
	case n.TooOld():
		version := cmp.Or(plainVersion.FindString(n.MeshdVersion()), "unknown version")
		f.Reason = catalog.NodeTooOld
		f.Cause = fmt.Sprintf("%s is refused, because its meshd (%s) is too old: its containers keep running, "+
			"but the cluster cannot manage them and may start their replacements", name, version)
		f.Advice = "upgrade meshd on it, and reboot it. If it is gone for good: " + remove
	case down && !manager && n.Spec.Availability == swarm.NodeAvailabilityDrain:
		f.Severity, f.Cause, f.Advice = store.SeverityNote, name+" is drained and down", "if it is gone for good: "+remove
	case n.Stopping:
		f.Severity, f.For = store.SeverityWarning, rebootTime
		f.Cause, f.Advice = name+" was shut down", "start it again. If it is gone for good: "+remove
	case down:
		f.Cause = name + " is down" + movedTasks(c, n)
		f.Advice = "check that the machine runs, and `systemctl status meshd` and `meshctl doctor` there. If it is gone for good: " + remove
		if n.LacksOnlyDaemon() {
			f.Cause += keptTasks(c, n)
			f.Advice = "the machine runs without meshd, and its tasks keep their traffic while they serve. See `systemctl status meshd` " +
				fmt.Sprintf("there. To replace them now: `docker node update --availability drain %s`. ", ref) +
				"If it is gone for good: " + remove
		}
		f.Advice += volumesAdvice(c, n)
	case manager && n.ManagerStatus != nil && n.ManagerStatus.Reachability == swarm.ReachabilityUnreachable:
		f.Reason, f.Cause = catalog.ManagerUnreachable, "the leader cannot reach manager "+name
		f.Advice = "check `systemctl status meshd` there, and that the other managers reach its control port: `meshctl doctor`"
		f.CausedBy = []string{check.ID(store.KindNode, n.ID, check.TopicWrites, "")}
	default:
		return
	}
	c.Report(f)
}

// volumesAdvice returns a sentence about the tasks that keep waiting after a node is removed, or "" if it has no data of a service.
func volumesAdvice(c *check.Case, n *store.Node) string {
	for _, data := range c.VolumesOnNode(n.ID) {
		for _, name := range data.Services {
			if c.ServiceByName(name) != nil {
				return fmt.Sprintf(". Tasks with volumes there wait even then, and say what to do: `docker service ps --no-trunc %s`", name)
			}
		}
	}
	return ""
}

// movedTasks returns a clause that counts the tasks that have successors on other nodes, or "" if there are none.
func movedTasks(c *check.Case, n *store.Node) string {
	if withdrawn(n) { // a drain also gives up the tasks that find no other node
		return ""
	}
	moved := 0
	for t := range c.EachTaskOnNode(n.ID) {
		if tasklife.In(t, tasklife.GivenUp) && !tasklife.Ended(t) && t.DesiredState == swarm.TaskStateShutdown && t.Slot != 0 {
			moved++
		}
	}
	switch moved {
	case 0:
		return ""
	case 1:
		return "; 1 task has moved"
	}
	return fmt.Sprintf("; %d tasks have moved", moved)
}

// keptTasks returns a clause that says which tasks get no successors and why, or "" if there are none.
func keptTasks(c *check.Case, n *store.Node) string {
	survey := absence.Take(c.View)
	var kept, pins []string
	for t := range c.EachTaskOnNode(n.ID) {
		if !survey.Keeps(t) {
			continue
		}
		kept = append(kept, tasklife.Name(c.View, t))
		if pin := survey.PinnedBy(t); pin != nil {
			pins = append(pins, tasklife.Name(c.View, pin))
		}
	}
	if len(kept) == 0 {
		return ""
	}
	slices.Sort(kept)
	slices.Sort(pins)
	why := "several nodes lack meshd"
	if len(pins) > 0 {
		why = phrase.Some(slices.Compact(pins), namedTasks) + " cannot move"
	}
	return fmt.Sprintf("; it keeps %s, because %s", phrase.Some(kept, namedTasks), why)
}

func checkFullDisk(c *check.Case, n *store.Node) {
	if why := placement.FullDisk(n); why != "" {
		f := check.Finding{CausedBy: []string{check.NodeDown(n.ID)}, Problem: store.Problem{
			Subject: check.OfNode(n), Check: check.TopicDisk, Reason: catalog.DiskFull, Severity: store.SeverityError,
			Cause: fmt.Sprintf("node %s gets no new tasks: %s", check.OfNode(n).Name, why),
		}}
		explainDisk(c, &f.Problem)
		c.Report(f)
	}
}
