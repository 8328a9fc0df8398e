package checks

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/meshd/meshd/orchestrator/leader/scheduler"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// wantedLabel matches a node label constraint whose label needs no shell quoting.
var wantedLabel = regexp.MustCompile(`node\.labels\.([\w.-]+)==([\w.-]+)`)

// placementSymptoms returns the symptoms for scheduling failures. An error may list several reasons, so the easiest to fix comes
// first.
func placementSymptoms() []symptom {
	nowhere := func(advice string) func(failure) (string, string) {
		return func(f failure) (string, string) { return f.unschedulable(), advice + " " + f.service + "`" }
	}
	return []symptom{
		{has(reasons.VolumeAway), func(f failure) (string, string) {
			reason, advice := scheduler.WaitsForVolume(f.err)
			remedy, command, _ := strings.Cut(strings.ReplaceAll(advice, "`", "'"), ": ")
			if f.node != "" { // a node has reported the text, and must not suggest commands
				return f.err, "see `docker service ps --no-trunc " + f.service + "`"
			}
			return "a task waits: " + reason, remedy + ": `" + command + "`"
		}},
		{has(reasons.DiskFull), func(f failure) (string, string) {
			return f.unschedulable(), "make room on these nodes: `docker node ls --filter label=mesh.disk-full`"
		}},
		{anyOf(scheduler.MissingPlugin), func(f failure) (string, string) {
			return f.unschedulable(), "check the name of the driver, and install it on the nodes: `docker plugin install NAME`"
		}},
		{anyOf(scheduler.Constrained), func(f failure) (string, string) {
			if l := wantedLabel.FindStringSubmatch(f.err); l != nil {
				return f.unschedulable(), fmt.Sprintf("give the label to a node that should run it: `docker node update --label-add %s=%s NODE`. Or remove the constraint: `docker service update --constraint-rm %s %s`",
					l[1], l[2], l[0], f.service)
			}
			return f.unschedulable(), fmt.Sprintf("remove or change the constraint: `docker service update --constraint-rm OLD --constraint-add NEW %s`", f.service)
		}},
		{anyOf(scheduler.Overbooked), nowhere("add a node, or reserve less: `docker service update --reserve-memory 256M --reserve-cpu 0.5")},
		{anyOf(scheduler.PortTaken), func(f failure) (string, string) {
			return f.unschedulable(), "remove the other service, or publish another port: " + f.otherPort()
		}},
		{anyOf(scheduler.OtherPlatform), nowhere("use an image that is built for the nodes' processors: `docker service update --image NAME:TAG")},
		{anyOf(scheduler.TooMany), nowhere("add a node, or let each run more tasks: `docker service update --replicas-max-per-node 0")},
		{anyOf(scheduler.NoNode), nowhere("bring nodes back that are down, drained or paused. `meshctl task explain` tells the reason for each node, with the ID of a task from `docker service ps")},
	}
}

// unschedulable returns the message for an unschedulable task, including the scheduler's reason.
func (f failure) unschedulable() string {
	reason := strings.TrimSuffix(strings.TrimPrefix(strings.TrimPrefix(f.err, scheduler.NoNode), " ("), ")")
	if reason == "" {
		return "no node can run the task"
	}
	return "no node can run the task: " + reason
}
