package scheduler

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/renames"
)

// home is where the data of a task is, and where it must not be placed.
type home struct {
	volumes.Home
	// clearing is set if the node with the data has tasks that are being stopped, so that it may have room soon.
	clearing bool
	// barred holds reasons by node ID.
	barred map[string]string
	// resumesOn is the ID of a node on which the task may run although that takes no new tasks, or "".
	resumesOn string
	// awaits names an operation that brings the data, if there is one. The task is placed nowhere before if blocked is set.
	awaits  string
	blocked bool
	// backup is the newest one of the first volume, if it has any.
	backup store.VolumeBackup
	// oldCopy says how to get an old copy that is newer than the backup, or is "".
	oldCopy string
	// clone is the hostname of a node that was made from a snapshot with the first volume, or "".
	clone string
	// member is set if the service has further replicas, each with a volume of its own.
	member bool
	// guest is set if the first volume belongs only to other services.
	guest bool
	// loss describes a copy of the task that is missing, with the ways out, or is "". It is true until lossAges, unless that is zero.
	loss     string
	lossAges time.Time
	// company is set if the task has a choice of nodes, and other services have to run on the same one.
	company *volumes.Company
}

// homesOf returns the homes of those tasks whose volumes matter, by task ID.
func homesOf(v *store.View, tasks []*store.Task) map[string]home {
	out, locator := map[string]home{}, volumes.NewLocator(v)
	gate := renames.Gate(v)
	for _, t := range tasks {
		if why := gate(t); why != "" {
			out[t.ID] = home{awaits: why, blocked: true}
			continue
		}
		if h := homeOf(v, locator, t); len(h.Volumes)+len(h.Near)+len(h.barred) > 0 || h.company != nil || h.resumesOn != "" || h.awaits != "" {
			out[t.ID] = h
		}
	}
	return out
}

func homeOf(v *store.View, locator volumes.Locator, t *store.Task) home {
	h := home{barred: locator.BarredNodes(t)}
	if tasklife.In(t, tasklife.AheadOfData) {
		if stopsTasks(v, t.NodeID) { // a lack of room would end the operation
			_, h.awaits = volumes.Barred(v, t)
		}
		return h
	}
	h.Home, h.awaits = locator.HomeOf(t), locator.Incoming(t)
	if why := h.Undecided(); why != "" && h.awaits == "" {
		h.awaits = fmt.Sprintf("%s (%s)", NoNode, why)
	}
	if t.Inherits != "" && t.NodeID == "" { // the files of its container are there
		h.Near = append(h.Near, locator.PreviousNode(t))
	}
	h.blocked = h.awaits != ""
	h.clearing = !h.Required && len(h.Nodes) == 1 && stopsTasks(v, h.Nodes[0])
	id := t.Resumes
	if len(h.Nodes) == 1 {
		id = h.Nodes[0]
	} else {
		h.company = locator.CompanyOf(t)
	}
	if id != "" && h.Missing(id) == nil && mayResume(v, locator, volumes.On(t, id)) {
		h.resumesOn = id
	}
	if len(h.Volumes) > 0 {
		c := h.first()
		if op := volumes.OpOn(v, c.Name, c.NodeID); volumes.Relocates(op) || op != nil && c.Missing {
			h.awaits = volumes.Awaiting(v, op, c.Name)
		}
		h.backup, h.member = volumes.NewestBackup(v, c), volumes.MemberOwner(v, c) != nil
		h.oldCopy = volumes.OldCopyAdvice(v, c, h.backup.Time)
		for _, o := range v.VolumesNamed(c.Name) {
			if o.NodeID != c.NodeID && o.Mark != "" && o.Mark == c.Mark && !o.Stale && !o.Missing {
				h.clone = o.Hostname
			}
		}
		h.guest = !volumes.HasData(v, volumes.On(t, c.NodeID)) && slices.ContainsFunc(c.Services, func(owner string) bool { return v.ServiceByName(owner) != nil })
		h.loss, h.lossAges = explainLoss(v, h.Home)
	}
	return h
}

// first returns the copy that is most certainly the task's own.
func (h home) first() *store.Volume {
	copies := h.Volumes[0]
	return copies[max(0, slices.IndexFunc(copies, func(c *store.Volume) bool { return slices.Contains(h.Nodes, c.NodeID) }))]
}

// mayResume reports whether a task only continues the work of another on its node: an operation has stopped that one, or the volumes have
// yet to leave. The service orchestrator keeps such a task there.
func mayResume(v *store.View, locator volumes.Locator, t *store.Task) bool {
	s, n, spec := v.Service(t.ServiceID), v.Node(t.NodeID), v.Spec(t.ServiceID, t.SpecVersion)
	if old := v.Task(t.Replaces); s == nil || n == nil || spec == nil || old != nil && tasklife.Wanted(old) && !tasklife.Ended(old) {
		return false
	}
	allowed := func(template *swarm.TaskSpec) bool {
		rules, err := placement.RulesOf(template)
		return err == nil && rules.Allow(n)
	}
	if t.Hook() { // the constraints of a new version move the volumes only after its hooks
		return placement.Open(n) && n.Supports(capability.VolumeOps) && !allowed(&spec.Template) &&
			allowed(&s.Active().TaskTemplate) && volumes.SettingsOf(v, s.Spec.Name).Move
	}
	return t.Resumes == n.ID && placement.Usable(n) && allowed(&spec.Template) || volumes.Stays(v, t) && locator.RanOn(t, n.ID)
}

// up reports whether a node can start tasks, whatever its availability. n may be nil.
func up(n *store.Node) bool { return n != nil && n.Status.State == swarm.NodeStateReady && !n.Stopping }

// stopsTasks reports whether a node takes new tasks, and is stopping some.
func stopsTasks(v *store.View, id string) bool {
	for t := range v.EachTaskOnNode(id) {
		if !tasklife.Wanted(t) && tasklife.Placed(t) && !tasklife.Ended(t) {
			return placement.Open(v.Node(id))
		}
	}
	return false
}

// placeAtHome assigns a task to a node with its data, or returns why it waits. If its home is not required, it may run elsewhere.
func (l *Loop) placeAtHome(t *store.Task, g *group, h home) result {
	if h.blocked {
		return result{task: t, reason: h.awaits}
	}
	g.ranking = nil // it is valid only as long as it makes all picks
	req, barred := *g.requirements, h.barred[t.NodeID]
	req.barred = h.barred
	near := slices.DeleteFunc(slices.Clone(h.Near), func(id string) bool {
		return h.Missing(id) != nil || slices.Contains(l.rejections.of(t), id)
	})
	for _, id := range slices.Concat([]string{h.resumesOn}, near, h.Nodes) {
		req.resumes, barred = id == h.resumesOn, cmp.Or(barred, h.barred[id])
		if n := l.nodes[id]; n != nil && req.fits(n) {
			return l.assign(t, n, g)
		}
	}
	switch req.resumes = false; {
	case h.loss != "":
		l.recheckAt = control.Earlier(l.recheckAt, h.lossAges)
		return result{task: t, reason: cmp.Or(h.awaits, h.loss)}
	case barred != "" && (t.NodeID != "" || len(h.Nodes) > 0):
		return result{task: t, reason: barred}
	case (h.Required || h.clearing) && h.awaits != "":
		return result{task: t, reason: h.awaits}
	case h.Required || h.clearing:
		return result{task: t, reason: l.explainHome(h, &req, g.now)}
	}
	r := l.placeAnywhere(t, g.with(&req))
	if r.reason != "" {
		r.reason = cmp.Or(h.awaits, r.reason)
	} else if len(h.Volumes) > 0 {
		l.cfg.Log.Warn("task placed without its volume", "task", t.ID, "volume", h.first().Name, "on", h.first().Hostname)
	}
	return r
}

// placeInCompany is like placeAtHome, but prefers a node that suits the other services, too. Their tasks wait for the next batch, in which
// they see this one.
func (l *Loop) placeInCompany(t *store.Task, g *group, h home) result {
	if first, placed := l.founders[h.company]; placed && (first != t.ServiceID || len(h.company.Near) == 0) {
		return result{task: t, postponed: true}
	}
	h.Near = slices.Concat(h.Near, h.company.Near)
	together := h
	together.barred = map[string]string{}
	for id, n := range l.nodes {
		if h.barred[id] != "" || !h.company.Allows(n.Node) {
			together.barred[id] = "it does not suit all services"
		}
	}
	r := l.placeAtHome(t, g, together)
	if r.reason != "" {
		r = l.placeAtHome(t, g, h)
	}
	if r.reason == "" {
		l.founders[h.company] = t.ServiceID
	}
	return r
}

// stillOpen reports whether the node of an assignment takes the task, after changes that the scheduler has not seen yet.
func (l *Loop) stillOpen(v *store.View, locator volumes.Locator, t *store.Task, nodeID string) bool {
	n := v.Node(nodeID)
	if !placement.Open(n) && !(up(n) && l.homes[t.ID].resumesOn == nodeID) {
		return false
	}
	spec := l.specs[versionOf(t)]
	return spec == nil || !volumes.HasAny(volumes.WithKept(v.Service(t.ServiceID), &spec.Template)) ||
		locator.BarredNodes(volumes.On(t, nodeID))[nodeID] == ""
}

func explainBarred(failed []*node, req *requirements) string {
	reasons := map[string]bool{}
	for _, n := range failed {
		reasons[req.barred[n.ID]] = true
	}
	return shortList(slices.Collect(maps.Keys(reasons)))
}

// hasVolumes reports whether the tasks of a service have volumes of their own.
func hasVolumes(s *store.Service) bool {
	return len(volumes.OwnedBy(s, &s.Spec.TaskTemplate)) > 0
}

// drawn reports whether the successor of a task would go to certain data.
func drawn(v *store.View, t *store.Task) bool {
	h := homeOf(v, volumes.NewLocator(v), t)
	return len(h.Nodes)+len(h.Near) > 0 || h.company != nil
}
