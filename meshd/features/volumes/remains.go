package volumes

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/features/floating"
	"github.com/meshd/meshd/meshd/features/volumes/operations"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/leader/scheduler"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// settleTime is how long a node may take to clean up after an operation, and to report its volumes.
const settleTime = 10 * time.Second

func listRemains(r member.Request, _ endpoint.None) (report.Remains, error) {
	var out report.Remains
	var n *store.Node
	err := lookup.View(r.Control.Store(), func(v *store.View) (err error) {
		n, err = lookup.Node(v, r.ID())
		if err == nil {
			out = report.Remains{Hostname: n.Hostname(), Drained: n.Spec.Availability == swarm.NodeAvailabilityDrain}
			out.Items = slices.Concat(Remains(v, n), remainingMounts(v, n))
		}
		return err
	})
	if err != nil {
		return out, err
	}
	if wire.IsSet(r.Request, "containers") && !slices.ContainsFunc(out.Items, func(item report.Remnant) bool { return item.Leaving }) {
		out.Items = append(out.Items, askForRemains(r.Context(), r.Control.Nodes(), n.ID)...)
	}
	return out, nil
}

// Remains returns the floating addresses, tasks and volumes that are still on a node.
func Remains(v *store.View, n *store.Node) []report.Remnant {
	return slices.Concat(floating.Remaining(v, n), remainingTasks(v, n), remainingVolumes(v, n))
}

func remainingTasks(v *store.View, n *store.Node) (out []report.Remnant) {
	for _, t := range v.TasksOnNode(n.ID) {
		if t.ServiceID == "" || tasklife.Ended(t) || !tasklife.Placed(t) {
			continue
		}
		item := report.Remnant{Kind: report.RemnantTask, Name: strings.TrimSuffix(tasklife.Name(v, t), "."+t.ID)}
		switch {
		case !placement.Reached(n):
			item.Reason = "the node is down, and has not confirmed its end"
		case !tasklife.Wanted(t):
			item.Reason, item.Leaving = "stopping", true
		case t.OneOff != nil:
			item.Reason, item.Leaving = "a one-off command, which runs until it ends", true
		case volumes.Stays(v, t):
			item.Reason = "it runs until its volumes have moved"
		default:
			item.Reason, item.Leaving = "being replaced"+replacementProblem(v, t), true
		}
		out = append(out, item)
	}
	return out
}

func replacementProblem(v *store.View, t *store.Task) string {
	for next := range v.EachTaskOfService(t.ServiceID) {
		if problem := tasklife.Problem(next); next.Replaces == t.ID && problem != "" {
			return ", but the new task says: " + problem
		}
	}
	return ""
}

// remainingMounts lists the bind mounts and anonymous volumes of services, which no drain moves. Nobody knows whether they hold data, so
// they are spare, and fail no drain.
func remainingMounts(v *store.View, n *store.Node) (out []report.Remnant) {
	users := map[report.Remnant][]string{}
	for template, service := range templatesOn(v, n) {
		if template.ContainerSpec == nil {
			continue
		}
		for _, m := range template.ContainerSpec.Mounts {
			var item report.Remnant
			switch {
			case m.Type == mount.TypeBind && !systemPath.MatchString(m.Source):
				item = report.Remnant{Kind: report.RemnantBind, Name: m.Source, Reason: "a bind mount of %s, which does not move"}
			case m.Type == mount.TypeVolume && m.Source == "":
				item = report.Remnant{Kind: report.RemnantAnonymous, Name: service + ":" + m.Target, Reason: "a volume of %s, which does not move"}
			default:
				continue
			}
			users[item] = append(users[item], service)
		}
	}
	for item, services := range users {
		slices.Sort(services)
		item.Reason, item.Spare = fmt.Sprintf(item.Reason, strings.Join(slices.Compact(services), ", ")), true
		out = append(out, item)
	}
	slices.SortFunc(out, func(a, b report.Remnant) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name)) })
	return out
}

// systemPath matches the paths that hold no data, such as Docker's socket.
var systemPath = regexp.MustCompile(`^/(dev|proc|sys|run|var/run|etc/localtime|etc/timezone)(/|$)`)

// templatesOn returns the templates of the tasks that a node has or had, with the names of their services. The history of a global
// service may lack the node, so its constraints decide.
func templatesOn(v *store.View, n *store.Node) map[*swarm.TaskSpec]string {
	out := map[*swarm.TaskSpec]string{}
	for _, t := range v.TasksOnNode(n.ID) {
		if s, spec := v.Service(t.ServiceID), v.Spec(t.ServiceID, t.SpecVersion); s != nil && spec != nil {
			out[volumes.WithKept(s, &spec.Template)] = s.Spec.Name
		}
	}
	for _, s := range v.Services() {
		if s.Spec.Mode.Global == nil {
			continue
		}
		if rules, err := placement.RulesOf(&s.Spec.TaskTemplate); err == nil && placement.Match(rules.Constraints, n) {
			out[&s.Spec.TaskTemplate] = s.Spec.Name
		}
	}
	return out
}

// remainingVolumes also lists those that have left, until their tasks have become healthy.
func remainingVolumes(v *store.View, n *store.Node) (out []report.Remnant) {
	var staying map[string]string
	moving := slices.ContainsFunc(v.VolumeOps(), func(op *store.VolumeOp) bool { return op.From == n.ID && volumes.Relocates(op) })
	if !moving && slices.ContainsFunc(v.VolumesOnNode(n.ID), func(c *store.Volume) bool { return volumes.Leaving(v, c) != "" }) {
		staying = scheduler.Staying(v, n.ID) // it reads all tasks, which is too much for each request of a long drain
	}
	items := map[string]report.Remnant{}
	for _, c := range v.VolumesOnNode(n.ID) {
		if !c.Remote {
			items[c.Name] = restingVolume(v, c, staying[c.Name])
		}
	}
	for _, op := range slices.Backward(slices.SortedFunc(slices.Values(v.VolumeOps()), newestOpFirst)) {
		addKept(items, op, n)
		for _, name := range op.Volumes {
			if item, ok := underWay(v, op, name, n); ok {
				items[name] = item
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(items)) {
		item := items[name]
		item.Kind, item.Name = report.RemnantVolume, name
		out = append(out, item)
	}
	return out
}

// restingVolume describes a copy that no operation works on. obstacle is why the scheduler does not move it.
func restingVolume(v *store.View, c *store.Volume, obstacle string) report.Remnant {
	switch {
	case c.Stale:
		return report.Remnant{Reason: "it is not the valid copy", Spare: true}
	case c.Released:
		return report.Remnant{Reason: "it was released", Spare: true}
	case len(c.Services) == 0:
		return report.Remnant{Reason: `it belongs to no replica; "meshctl volume move" moves it`, Spare: true}
	case volumes.Disposable(v, c):
		return report.Remnant{Reason: "its replica goes on without it", Spare: true}
	case volumes.Leaving(v, c) != "":
		return report.Remnant{Reason: cmp.Or(obstacle, "waiting for its turn"), Leaving: obstacle == ""}
	}
	if item, rests := restingMember(v, c); rests {
		return item
	}
	return report.Remnant{Reason: cmp.Or(volumes.Unmoved(v, c), "it has the data of "+strings.Join(c.Services, ", "))}
}

// addKept describes the volumes that an operation has kept on a node.
func addKept(items map[string]report.Remnant, op *store.VolumeOp, n *store.Node) {
	for _, k := range op.Kept {
		item, reported := items[k.Name]
		if k.NodeID == n.ID && (item.Spare || !reported && time.Since(op.UpdatedAt) < settleTime) {
			items[k.Name] = report.Remnant{Reason: "former data, kept by the " + string(op.Action), Spare: true}
		}
	}
}

// underWay describes a volume of an operation on a node. It returns false if there is nothing to say.
func underWay(v *store.View, op *store.VolumeOp, name string, n *store.Node) (report.Remnant, bool) {
	there := v.Volume(name, op.To)
	switch {
	case op.From != n.ID && op.To != n.ID:
	case !op.Ended() && op.To == "":
		return report.Remnant{Reason: fmt.Sprintf("%s, %s", op.Action, op.Phase), Leaving: true}, true
	case !op.Ended():
		return report.Remnant{Reason: fmt.Sprintf("%s to %s, %s", op.Action, operations.Hostname(v, op.To), op.Phase), Leaving: true}, true
	case v.Volume(name, n.ID) != nil:
	case op.Phase == store.OpFailed && op.Switched && there != nil && volumes.Healthy(v, op) != "":
		return report.Remnant{Reason: op.Error}, true
	case !op.Cleaned && time.Since(op.Since) < settleTime:
		return report.Remnant{Reason: "cleaning up", Leaving: true, Spare: true}, true
	}
	return report.Remnant{}, false
}
