package volumes

import (
	"fmt"
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/mark"
)

// LabelFormer is the label of a volume that an operation has set aside. Its value is the former name.
const LabelFormer = "mesh.former-volume"

// irreplaceable reports whether a copy has the data of a service that must not start with any other. c may be nil.
func irreplaceable(v *store.View, c *store.Volume) bool {
	return c != nil && !c.Remote && slices.ContainsFunc(c.Services, func(owner string) bool {
		s := v.ServiceByName(owner)
		return s == nil || isPinned(v, s) // a removed service may be deployed again
	})
}

// bound reports whether the tasks of a service wait for the irreplaceable copies that they mount. s may be nil.
func bound(v *store.View, s *store.Service) bool { return s != nil && !global(s) && isPinned(v, s) }

// lostTo reports whether a copy is missing, and a task must not start without it. c may be nil.
func lostTo(v *store.View, t *store.Task, c *store.Volume) bool {
	return c != nil && c.Missing && bound(v, v.Service(t.ServiceID))
}

// renew makes a record stand for a new volume with the same name, which has backups of its own.
func renew(v *store.View, c *store.Volume, m mark.Mark) {
	if v.Level() >= store.LevelMarks {
		c.Mark, c.Appeared = m, time.Now().UTC()
		c.Origin, c.Missing, c.Replaced, c.Released = "", false, false, false
	}
}

// newCopy returns the record of a volume that a node has.
func newCopy(v *store.View, name string, n *store.Node, m mark.Mark) *store.Volume {
	c := &store.Volume{Name: name, NodeID: n.ID, Hostname: n.Hostname()}
	renew(v, c, m)
	return c
}

// Loss describes a copy that is missing.
func Loss(c *store.Volume) string {
	text := fmt.Sprintf("volume %s is missing on node %s", c.Name, c.Hostname)
	if c.Replaced {
		text += ", which now has another volume with that name"
	}
	return text
}

// LossAdvice lists the ways to go on after the loss of a copy. backup describes its newest backup, or is "" if it has none.
func LossAdvice(v *store.View, c *store.Volume, backup string) string {
	advice, instead := "if its disk is not mounted, mount it and restart the engine", "an EMPTY volume"
	if backup != "" {
		advice += fmt.Sprintf(", or go back to %s (meshctl volume restore %s)", backup, c.Name)
	}
	if host := MovedFrom(v, c, NewestBackup(v, c).Time); host != "" {
		advice += ", or import the old copy that its last move left on node " + host
	}
	if TakesReplacement(v, c) {
		instead = "that other volume"
	}
	return fmt.Sprintf("%s, or start with %s: meshctl volume release %s", advice, instead, c.Name)
}

// NewestBackup returns the last backup of the data in a copy, or the zero value if there is none.
func NewestBackup(v *store.View, c *store.Volume) (newest store.VolumeBackup) {
	for _, r := range v.RepositoriesOf(c.Name) {
		same := r.Newest.Lineage == c.Lineage() || r.Hostname == "" && slices.Contains(c.Services, r.Service)
		if same && r.Newest.Time.After(newest.Time) {
			newest = r.Newest
		}
	}
	return newest
}

// MovedFrom returns the hostname of the node from which a copy last came after a time, if that still has the old copy, or else "".
func MovedFrom(v *store.View, c *store.Volume, after time.Time) (host string) {
	for _, op := range v.VolumeOpsOn(c.Name) {
		n := v.Node(op.From)
		if n == nil || op.Action != store.MoveVolumes || !op.Switched || op.To != c.NodeID || !op.CreatedAt.After(after) {
			continue
		}
		if !op.Cleaned || slices.ContainsFunc(op.Kept, func(k store.KeptVolume) bool { return v.Volume(k.Name, n.ID) != nil }) {
			host, after = n.Hostname(), op.CreatedAt
		}
	}
	return host
}
