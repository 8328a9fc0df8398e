package volumes

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
)

// Problems returns the copies that are missing, and those that are separate from the data that their services should share. The effects
// name the services that use a copy, the owners first. A note may be what the user wants.
func Problems(v *store.View) map[*store.Volume]store.Problem {
	l, seen, out := NewLocator(v), map[string]bool{}, map[*store.Volume]store.Problem{}
	for _, c := range v.Volumes() {
		if c.Missing {
			out[c] = l.missing(c)
		} else if !seen[c.Name] && !c.Remote && anchors(v, c) && len(v.VolumesNamed(c.Name)) > 1 {
			seen[c.Name] = true
			maps.Copy(out, l.splits(c.Name))
		}
	}
	return out
}

func (l Locator) missing(c *store.Volume) store.Problem {
	users, sharers := slices.Clone(c.Services), l.sharers(c.Name)
	for _, s := range sharers {
		if !slices.Contains(users, s.Spec.Name) {
			users = append(users, s.Spec.Name)
		}
	}
	p := store.Problem{
		Severity: store.SeverityError, Cause: Loss(c) + "; it had the data of " + strings.Join(c.Services, ", "),
		Advice: adviceAfterLoss(l.view, c), Effects: lackOf(c, users),
	}
	if !anchors(l.view, c) && len(sharers) == 0 {
		p.Severity = store.SeverityNote
	}
	return p
}

func lackOf(c *store.Volume, services []string) (out []store.Effect) {
	for _, name := range services {
		out = append(out, store.Effect{
			Subject: store.Subject{Kind: store.KindService, Name: name}, Says: name + " lacks the data of volume " + c.Name,
		})
	}
	return out
}

func adviceAfterLoss(v *store.View, c *store.Volume) string {
	backup := ""
	if b := NewestBackup(v, c); b.ID != "" {
		backup = "the backup of " + b.Time.Format(time.RFC3339)
	}
	return LossAdvice(v, c, backup)
}

// splits describes the copies of a volume whose services do not see the data of its owner. Of two that could join each other, the
// newer one is the problem.
func (l Locator) splits(name string) map[*store.Volume]store.Problem {
	v, out := l.view, map[*store.Volume]store.Problem{}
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
		p := store.Problem{Severity: store.SeverityWarning, Effects: lackOf(c, names)}
		p.Cause = fmt.Sprintf("volume %s is split: the copy of %s on node %s is separate from that of %s on node %s",
			name, strings.Join(names, ", "), c.Hostname, strings.Join(to.Services, ", "), to.Hostname)
		if target == nil {
			p.Severity = store.SeverityNote
			p.Advice = "their placement keeps them apart; if they should see the same files, let them run on one node"
		} else {
			p.Advice = fmt.Sprintf("if that is intended, keep them apart with constraints; to let all use the copy on %s and leave the other on its disk: %s", to.Hostname, l.joinCommand(c, to))
		}
		out[c] = p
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
