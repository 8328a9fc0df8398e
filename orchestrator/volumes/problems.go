package volumes

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
)

// Problem is a volume that does not have the data which its services expect.
type Problem struct {
	Says, Advice string
	// Harmless is set if it may be what the user wants.
	Harmless bool
	// Copy is missing, or separate from the data. Services has the names of the services that use it, the owners first.
	Copy     *store.Volume
	Services []string
}

// Problems returns the volumes that are missing, and those that are split between services which should share them.
func Problems(v *store.View) (out []Problem) {
	l, seen := NewLocator(v), map[string]bool{}
	for _, c := range v.Volumes() {
		if c.Missing {
			p := lossOf(v, c)
			p.Harmless = !anchors(v, c) && len(l.sharers(c.Name)) == 0
			for _, s := range l.sharers(c.Name) {
				if !slices.Contains(p.Services, s.Spec.Name) {
					p.Services = append(p.Services, s.Spec.Name)
				}
			}
			out = append(out, p)
		} else if !seen[c.Name] && !c.Remote && anchors(v, c) && len(v.VolumesNamed(c.Name)) > 1 {
			seen[c.Name] = true
			out = append(out, l.splits(c.Name)...)
		}
	}
	return out
}

func lossOf(v *store.View, c *store.Volume) Problem {
	backup := ""
	if b := NewestBackup(v, c); b.ID != "" {
		backup = "the backup of " + b.Time.Format(time.RFC3339)
	}
	return Problem{Copy: c, Services: slices.Clone(c.Services), Says: Loss(c) + "; it had the data of " + strings.Join(c.Services, ", "), Advice: LossAdvice(v, c, backup)}
}

// splits describes the copies of a volume whose services do not see the data of its owner. Of two that could join each other, the
// newer one is the problem.
func (l Locator) splits(name string) (out []Problem) {
	v := l.view
	for _, c := range v.VolumesNamed(name) {
		users := boundUsers(v, c)
		others := slices.DeleteFunc(slices.Clone(l.ownedCopies(name)), func(o *store.Volume) bool { return o == c || !anchors(v, o) })
		if len(users) == 0 || len(others) == 0 || c.Stale || c.Missing || OpOn(v, name, c.NodeID) != nil {
			continue
		}
		target := JoinTarget(v, c)
		to := cmp.Or(target, others[0])
		if back := JoinTarget(v, to) == c; back && target == nil || anchors(v, c) && back == (target != nil) && oldestFirst(c, to) < 0 {
			continue
		}
		names := serviceNames(v, users)
		p := Problem{Copy: c, Services: names, Says: fmt.Sprintf("volume %s is split: the copy of %s on node %s is separate from that of %s on node %s",
			name, strings.Join(names, ", "), c.Hostname, strings.Join(to.Services, ", "), to.Hostname)}
		if p.Harmless = target == nil; p.Harmless {
			p.Advice = "their placement keeps them apart; if they should see the same files, let them run on one node"
		} else {
			p.Advice = fmt.Sprintf("if that is intended, keep them apart with constraints; to let all use the copy on %s and leave the other on its disk: %s", to.Hostname, l.joinCommand(c, to))
		}
		out = append(out, p)
	}
	return out
}

// joinCommand returns the commands that take the tasks of a copy to another one.
func (l Locator) joinCommand(c, to *store.Volume) string {
	var steps []string
	from, dest := l.view.NodeRef(c.NodeID, c.Hostname), l.view.NodeRef(to.NodeID, to.Hostname)
	if !c.Released {
		steps = append(steps, fmt.Sprintf("meshctl volume release %s --node %s", c.Name, from))
	}
	for _, t := range boundUsers(l.view, c) {
		for _, name := range portable(l.view, t) {
			if other := l.view.Volume(name, c.NodeID); other != c && irreplaceable(l.view, other) && len(l.ownedCopies(name)) == 1 {
				return strings.Join(append(steps, fmt.Sprintf("meshctl volume move %s --from %s --to %s", name, from, dest)), " && ")
			}
		}
	}
	return cmp.Or(strings.Join(steps, ""), "release the other split volumes of these services, too")
}

// JoinTarget returns the copy to which the tasks of another one go if that is released, or nil if their placement allows none.
func JoinTarget(v *store.View, c *store.Volume) *store.Volume {
	users := boundUsers(v, c)
	copies := slices.DeleteFunc(v.VolumesNamed(c.Name), func(o *store.Volume) bool {
		return o == c || o.Missing || o.Remote || !anchors(v, o) || slices.ContainsFunc(users, func(t *store.Task) bool {
			s := v.Service(t.ServiceID)
			return !accompanies(v, s) || !allowedBy(v, &s.Active().TaskTemplate)(o)
		})
	})
	if len(copies) == 0 || len(users) == 0 {
		return nil
	}
	return slices.MinFunc(copies, oldestFirst)
}

func oldestFirst(a, b *store.Volume) int {
	return cmp.Or(a.CreatedAt.Compare(b.CreatedAt), cmp.Compare(a.NodeID, b.NodeID))
}

// boundUsers returns a task for each slot of a bound service that uses a copy, now or when it runs again. The tasks are not stored.
func boundUsers(v *store.View, c *store.Volume) []*store.Task {
	return slices.DeleteFunc(Followers(v, &store.VolumeOp{From: c.NodeID, Volumes: []string{c.Name}}), func(t *store.Task) bool {
		return !bound(v, v.Service(t.ServiceID))
	})
}

func serviceNames(v *store.View, tasks []*store.Task) []string {
	var names []string
	for _, t := range tasks {
		names = append(names, v.Service(t.ServiceID).Spec.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
