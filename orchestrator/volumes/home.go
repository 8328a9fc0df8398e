package volumes

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Home says where the data of a task is. The zero value means that the task has none yet.
type Home struct {
	// Volumes has the copies that the task may use of each volume. The volume that is most certainly its own comes first.
	Volumes [][]*store.Volume
	// Nodes are the IDs of the nodes that have all these volumes.
	Nodes []string
	// Required is set if the task must not run anywhere else.
	Required bool
	// Near are the IDs of nodes that the task prefers, although it would not wait for them.
	Near []string
	// Choices are the copies of a volume among which only a user can choose, or nil.
	Choices []*store.Volume
}

// Missing returns a copy of a volume that a node does not have, or nil if the node has them all.
func (h Home) Missing(nodeID string) *store.Volume {
	for _, copies := range h.Volumes {
		if _, found := slices.BinarySearchFunc(copies, nodeID, func(c *store.Volume, id string) int { return cmp.Compare(c.NodeID, id) }); !found {
			return copies[0]
		}
	}
	return nil
}

// claim is how certain it is that a copy has the data of a task. Of the copies of a volume, only those with the strongest claim count.
type claim int

const (
	noClaim claim = iota
	// blank is store.Volume.Blank.
	blank
	// unowned is a copy that no task has used since the cluster records that.
	unowned
	// ofOther is a copy of another service that shares the volume.
	ofOther
	// ofRemoved is a copy of a removed service, which may live on under a new name.
	ofRemoved
	// ofPredecessor is a copy without an owner on the node of the slot's last task.
	ofPredecessor
	own
)

// candidates are the copies of a volume with the strongest claim, sorted by node ID.
type candidates struct {
	claim  claim
	copies []*store.Volume
}

// Locator finds the data of tasks in one view of the store.
type Locator struct {
	view *store.View
	// previous has the newest task that has run, by service and slot. It is filled when a service needs it.
	previous map[string]map[int]*store.Task
	// unsettled caches unsettledNodes.
	unsettled map[string][]string
	// owned caches ownedCopies, and companies CompanyOf by service ID.
	owned     map[string][]*store.Volume
	companies map[string]*Company
	// holders caches holder, by service ID and node ID.
	holders map[[2]string]int
	// shared caches sharers.
	shared map[string][]*store.Service
}

// NewLocator returns a Locator that is valid as long as v is.
func NewLocator(v *store.View) Locator {
	return Locator{
		view: v, previous: map[string]map[int]*store.Task{}, unsettled: map[string][]string{}, owned: map[string][]*store.Volume{},
		companies: map[string]*Company{}, holders: map[[2]string]int{}, shared: map[string][]*store.Service{},
	}
}

// HomeOf returns where the data of a task is.
func (l Locator) HomeOf(t *store.Task) Home {
	s, spec := l.view.Service(t.ServiceID), l.view.Spec(t.ServiceID, t.SpecVersion)
	if s == nil || spec == nil {
		return Home{}
	}
	var found, shared []candidates
	names := namesOf(s, &spec.Template, t.Slot)
	for _, name := range names {
		c := l.candidates(name, s, t, &spec.Template)
		if c.claim < ofOther {
			if promised := l.promised(name, t); promised != nil {
				c = candidates{ofOther, promised}
			}
		}
		if c.claim == ofOther {
			shared = append(shared, c)
		} else if c.claim != noClaim {
			found = append(found, c)
		}
	}
	if len(found) == 0 {
		found, shared = shared, nil
	}
	slices.SortStableFunc(found, func(a, b candidates) int { return cmp.Compare(b.claim, a.claim) })
	followed, near := l.followed(t, names)
	// A volume that is shared with another service, such as one for backups, must not pull a task away from its own data.
	// A command or a job of a project waits instead, since it would succeed with an empty one.
	needsAll := label.InProject(spec.Template.ContainerSpec) && (Finite(s) || t.OneOff != nil)
	for _, c := range append(shared, followed...) {
		if with := append(slices.Clip(found), c); needsAll || len(homeIn(with, false).Nodes) > 0 {
			found = with
		}
	}
	if len(found) == 0 {
		return Home{Near: near}
	}
	h := homeIn(found, requiresHome(l.view, s) || slices.ContainsFunc(found[0].copies, l.inTransit))
	if len(h.Nodes) == 0 && !h.Required {
		return homeIn(found[:1], false)
	}
	if s.Data.Guarded && h.Required && len(h.Nodes) > 1 && found[0].claim != blank && slices.Contains(names, h.Volumes[0][0].Name) {
		allowed := allowedBy(l.view, &spec.Template)
		h.Choices = slices.DeleteFunc(slices.Clone(h.Volumes[0]), func(c *store.Volume) bool { return h.Missing(c.NodeID) != nil || !allowed(c) })
	}
	if len(h.Choices) < 2 {
		h.Choices = nil
	}
	return h
}

// Undecided returns why a task waits for a choice, with the ways to make it. It returns "" if there is none to make.
func (h Home) Undecided() string {
	if h.Choices == nil {
		return ""
	}
	return fmt.Sprintf("volume %s is on %d nodes (%s), and meshd cannot tell which copy has the data; add a constraint for the right node, "+
		"or give up each of the others: meshctl volume release %[1]s --node NODE", h.Choices[0].Name, len(h.Choices), hostList(h.Choices))
}

// Misplaced reports whether a task that has a node must not run there: a copy there is stale or missing, or its data is on another node.
func (l Locator) Misplaced(t *store.Task) bool {
	elsewhere := false
	for _, name := range Mounted(l.view, t) {
		c := l.view.Volume(name, t.NodeID)
		if c != nil && c.Stale || lostTo(l.view, t, c) {
			return true
		}
		// The copy of a task that has started may be worth keeping, which only its record shows.
		known := c != nil || !tasklife.Started(t)
		elsewhere = elsewhere || known && slices.ContainsFunc(l.ownedCopies(name), func(o *store.Volume) bool { return o != c })
	}
	if s := l.view.Service(t.ServiceID); !elsewhere || !bound(l.view, s) || t.Hook() || Finite(s) && mayRun(t) {
		return false
	}
	c := l.HomeOf(t).Missing(t.NodeID)
	return c != nil && len(c.Services) > 0
}

// ownedCopies returns the copies of a volume that have the data of a service.
func (l Locator) ownedCopies(name string) []*store.Volume {
	copies, known := l.owned[name]
	if !known {
		copies = slices.DeleteFunc(l.view.VolumesNamed(name), func(c *store.Volume) bool { return len(c.Services) == 0 || c.Remote })
		l.owned[name] = copies
	}
	return copies
}

// inTransit reports whether a copy is about to be moved or replaced. Even a task that may run anywhere waits for that.
func (l Locator) inTransit(c *store.Volume) bool {
	if op := OpOn(l.view, c.Name, c.NodeID); op != nil && (op.Action != store.BackUpVolumes || op.Phase == store.OpHolding) {
		return true
	}
	return placement.Reached(l.view.Node(c.NodeID)) && Leaving(l.view, c) != ""
}

// Incoming returns the status of a task that waits for the first data of its slot, or "".
func (l Locator) Incoming(t *store.Task) string {
	s, spec := l.view.Service(t.ServiceID), l.view.Spec(t.ServiceID, t.SpecVersion)
	if s == nil || spec == nil {
		return ""
	}
	if name := l.awaitsReport(s); name != "" {
		return tasklife.AwaitsVolume + name + ": the first replica has yet to show whether it is on a network share"
	}
	for _, name := range namesOf(s, &spec.Template, t.Slot) {
		for _, op := range l.view.VolumeOpsOn(name) {
			fills := op.Action != store.BackUpVolumes && !op.Ended() && op.Phase != store.OpStarting
			ofOther := op.Service != s.Spec.Name && l.view.ServiceByName(op.Service) != nil
			if fills && !ofOther && l.candidates(name, s, t, &spec.Template).claim != own {
				return Awaiting(l.view, op, name)
			}
		}
	}
	return ""
}

// RanOn reports whether the last task in the slot of t ran on a node.
func (l Locator) RanOn(t *store.Task, nodeID string) bool {
	return t.Resumes == nodeID || l.PreviousNode(t) == nodeID
}

func homeIn(found []candidates, required bool) Home {
	h := Home{Required: required}
	for _, c := range found {
		h.Volumes = append(h.Volumes, c.copies)
	}
	for _, c := range h.Volumes[0] {
		if h.Missing(c.NodeID) == nil {
			h.Nodes = append(h.Nodes, c.NodeID)
		}
	}
	return h
}

func (l Locator) candidates(name string, s *store.Service, t *store.Task, template *swarm.TaskSpec) (best candidates) {
	allowed := allowedBy(l.view, template)
	for _, c := range l.view.VolumesNamed(name) {
		switch claim := l.claimOn(c, s, t, allowed); {
		case claim > best.claim:
			best = candidates{claim, []*store.Volume{c}}
		case claim == best.claim:
			best.copies = append(best.copies, c)
		}
	}
	return best
}

// allowedBy returns a function that reports whether the constraints of a template allow the node of a copy. Of a removed node, that is
// known only if there are none.
func allowedBy(v *store.View, template *swarm.TaskSpec) func(*store.Volume) bool {
	rules := sync.OnceValues(func() (placement.Rules, error) { return placement.RulesOf(template) })
	return func(c *store.Volume) bool {
		r, err := rules()
		if n := v.Node(c.NodeID); n != nil {
			return err == nil && r.Allow(n)
		}
		return len(r.Constraints) == 0 && irreplaceable(v, c)
	}
}

// claimOn returns the claim of a task on a copy. Weak claims count only on nodes that the task's constraints allow, because services that
// they keep apart may use one name for different data, such as a primary and its replica.
func (l Locator) claimOn(c *store.Volume, s *store.Service, t *store.Task, allowed func(*store.Volume) bool) claim {
	owned := len(c.Services) > 0
	switch {
	case c.Remote, c.Released, c.Stale:
		return noClaim
	case slices.Contains(c.Services, s.Spec.Name):
		return own
	case !owned && l.PreviousNode(t) == c.NodeID && !stray(l.view, s, c.Name, c):
		return ofPredecessor
	case orphaned(l.view, c):
		return ofRemoved
	case !allowed(c):
		return noClaim
	case slices.ContainsFunc(c.Services, func(owner string) bool { return l.view.ServiceByName(owner) == nil }):
		return ofRemoved
	case owned:
		return ofOther
	case c.Blank:
		return blank
	}
	return unowned
}

// PreviousNode returns the node of the newest task in the slot of t that had a container, or "" if there is none.
func (l Locator) PreviousNode(t *store.Task) string {
	last := l.previous[t.ServiceID]
	if last == nil {
		last = map[int]*store.Task{}
		for o := range l.view.EachTaskOfService(t.ServiceID) {
			ran := o.Status.ContainerStatus != nil && o.Status.State != swarm.TaskStateRejected && tasklife.Before(swarm.TaskStateReady, o.Status.State)
			if ran && !tasklife.In(o, tasklife.AheadOfData) && (last[o.Slot] == nil || o.Order().After(last[o.Slot].Order())) {
				last[o.Slot] = o
			}
		}
		l.previous[t.ServiceID] = last
	}
	if o := last[t.Slot]; o != nil {
		return o.NodeID
	}
	return ""
}
