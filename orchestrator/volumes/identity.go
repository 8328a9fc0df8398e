package volumes

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// LabelFormer is the label of a volume that an operation has set aside. Its value is the former name.
const LabelFormer = "mesh.former-volume"

// irreplaceable reports whether a copy has the data of a service that must not start with any other. c may be nil.
func irreplaceable(v *store.View, c *store.Volume) bool {
	return c != nil && !c.Remote && slices.ContainsFunc(c.Services, func(owner string) bool {
		s := v.ServiceByName(owner)
		return s == nil || requiresHome(v, s) // a removed service may be deployed again
	})
}

// bound reports whether the tasks of a service wait for the irreplaceable copies that they mount. s may be nil.
func bound(v *store.View, s *store.Service) bool { return s != nil && !global(s) && requiresHome(v, s) }

// lostTo reports whether a copy is missing, and a task must not start without it. c may be nil.
func lostTo(v *store.View, t *store.Task, c *store.Volume) bool {
	return c != nil && c.Missing && bound(v, v.Service(t.ServiceID))
}

// renew makes a record stand for a new volume with the same name, which has backups of its own.
func renew(c *store.Volume, m protocol.VolumeID) {
	c.Mark, c.Appeared = m, time.Now().UTC()
	c.Origin, c.Missing, c.Replaced, c.Released, c.Abandoned = "", false, false, false, false
	c.Written, c.WrittenBefore, c.ReturnedTo, c.NewerOn = time.Time{}, time.Time{}, time.Time{}, ""
}

// newCopy returns the record of a volume that a node has.
func newCopy(name string, n *store.Node, m protocol.VolumeID) *store.Volume {
	c := &store.Volume{Name: name, NodeID: n.ID, Hostname: n.Hostname()}
	renew(c, m)
	return c
}

// Loss describes a copy that is missing.
func Loss(c *store.Volume) string {
	switch {
	case c.NewerOn == c.NodeID && c.Replaced:
		return fmt.Sprintf("volume %s on node %s has newer data than the managers know of", c.Name, c.Hostname)
	case Outdated(c):
		return fmt.Sprintf("volume %s on node %s has older data than the cluster knew, from about %s, as after a return to a snapshot",
			c.Name, c.Hostname, c.ReturnedTo.UTC().Format(time.RFC3339))
	}
	text := fmt.Sprintf("volume %s is missing on node %s", c.Name, c.Hostname)
	if c.Replaced && c.Mark.External() {
		text += ", where it now leads to another directory, such as a bare mount point"
	} else if c.Replaced {
		text += ", which now has another volume with that name"
	}
	return text
}

// LossAdvice lists the ways to go on after the loss of a copy. backup describes its newest backup, or is "" if it has none.
func LossAdvice(v *store.View, c *store.Volume, backup string) string {
	advice, instead := "if its disk is not mounted, mount it and restart the engine", "an EMPTY volume"
	newer := v.Node(c.NewerOn)
	switch {
	case c.NewerOn == c.NodeID && c.Replaced:
		return "go on with that data: meshctl volume release --yes " + c.Name
	case newer != nil && c.NewerOn != c.NodeID:
		advice = fmt.Sprintf("use the newer copy on node %s (meshctl volume export --node %s %s | meshctl volume import --yes --node %s %[3]s -)",
			newer.Hostname(), newer.ID, c.Name, c.NodeID)
	case Outdated(c):
		advice = "if the newer disk still exists, start the machine with it"
	}
	if how := OldCopyAdvice(v, c, latest(NewestBackup(v, c).Time, c.ReturnedTo)); how != "" {
		advice += ", or " + how
	} else if kept := setAsideSince(v, c); kept != nil && newer == nil {
		advice += fmt.Sprintf(", or import the old copy that its node has set aside "+
			"(meshctl volume export --node %s %s | meshctl volume import --yes %s -)", v.NodeRef(c.NodeID, c.Hostname), kept.Name, c.Name)
	}
	if backup != "" && !NewestBackup(v, c).Time.Before(c.ReturnedTo) {
		advice += fmt.Sprintf(", or go back to %s (meshctl volume restore %s)", backup, c.Name)
	}
	if TakesReplacement(v, c) && Outdated(c) {
		return advice + ", or go on with the OLDER data: meshctl volume release --yes " + c.Name
	} else if TakesReplacement(v, c) {
		instead = "what is there now, which may be EMPTY"
	}
	return fmt.Sprintf("%s, or start with %s: meshctl volume release %s", advice, instead, c.Name)
}

// setAsideSince returns the newest volume that a node has set aside for a copy since that was last written or backed up, or nil. A move
// leaves one, which the store forgets if the only manager returns to a snapshot.
func setAsideSince(v *store.View, c *store.Volume) (kept *store.Volume) {
	if Outdated(c) || !placement.Reached(v.Node(c.NodeID)) {
		return nil
	}
	since := latest(lastKnown(c), NewestBackup(v, c).Time)
	for _, o := range v.VolumesOnNode(c.NodeID) {
		if strings.HasPrefix(o.Name, c.Name+".old-") && o.Appeared.After(since) {
			kept, since = o, o.Appeared
		}
	}
	return kept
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

// OldCopyAdvice says how to get back what the last move of a copy has left behind, if that is newer than a time. Otherwise it returns "".
func OldCopyAdvice(v *store.View, c *store.Volume, after time.Time) (advice string) {
	for _, op := range v.VolumeOpsOn(c.Name) {
		n := v.Node(op.From)
		if n == nil || op.Action != store.MoveVolumes || !op.Switched || op.To != c.NodeID || !op.CreatedAt.After(after) {
			continue
		}
		i := slices.IndexFunc(op.Kept, func(k store.KeptVolume) bool {
			return strings.HasPrefix(k.Name, c.Name+".") && v.Volume(k.Name, n.ID) != nil
		})
		if i >= 0 || !op.Cleaned {
			advice, after = "import the old copy that its recent move left on node "+n.Hostname(), op.CreatedAt
		}
		if i >= 0 && placement.Reached(v.Node(c.NodeID)) {
			advice += fmt.Sprintf(" (meshctl volume export --node %s %s | meshctl volume import --yes %s -)",
				v.NodeRef(n.ID, n.Hostname()), op.Kept[i].Name, c.Name)
		}
	}
	return advice
}
