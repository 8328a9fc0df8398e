package judge

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"

	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// The check of volumes, and the item of data that is missing or split.
const checkVolumes, itemData = "volumes", "data"

func hasVolumes(s *store.Service) bool {
	return volumes.Has(s) || volumes.HasAny(&s.Active().TaskTemplate)
}

func hasMounts(s *store.Service) bool {
	c := s.Spec.TaskTemplate.ContainerSpec
	return c != nil && len(c.Mounts) > 0
}

// ownerOf returns the service with a name as a subject, or the volume if there is no such service.
func ownerOf(v *store.View, service, volume string) store.Subject {
	if s := v.ServiceByName(service); s != nil {
		return OfService(s)
	}
	return store.Subject{Kind: store.KindVolume, ID: volume, Name: volume}
}

// judgeData reports volumes that are missing or split. Each is a problem of its first service, with effects on the others.
func judgeData(q *inquiry) {
	q.reads(store.KindVolume)
	if !slices.ContainsFunc(q.Volumes(), func(c *store.Volume) bool { return c.Missing || len(c.Services) > 0 && len(q.VolumesNamed(c.Name)) > 1 }) {
		return
	}
	q.reads(store.KindCluster, store.KindNode, store.KindVolumeOp, store.KindRepository)
	for _, s := range q.Services() {
		if hasVolumes(s) {
			q.readsTasks(s)
		}
	}
	for _, p := range volumes.Problems(q.View) {
		q.reads(store.KindService) // for the subject
		reason, severity, wait := catalog.VolumeSplit, store.SeverityWarning, underWay
		if p.Copy.Missing {
			reason, severity, wait = catalog.VolumeMissing, store.SeverityError, 0
		}
		if volumes.Outdated(p.Copy) {
			reason = catalog.VolumeOutdated
		}
		users := slices.DeleteFunc(p.Services, func(name string) bool { return q.ServiceByName(name) == nil })
		if p.Harmless {
			q.note(ownerOf(q.View, cmp.Or(users...), p.Copy.Name), checkVolumes, reason, p.Says, p.Advice)
			continue
		}
		var first []string
		for _, name := range users {
			f := q.warn(ownerOf(q.View, name, p.Copy.Name), checkVolumes, reason, p.Says, p.Advice)
			f.Item, f.Severity, f.For, f.CausedBy, f.Brief = itemData, severity, wait, first, name+" lacks the data of volume "+p.Copy.Name
			if first == nil {
				first = []string{f.id()}
			}
		}
	}
	q.guardAdvice()
	for _, f := range q.found {
		f.Advice = volumeCommand.ReplaceAllString(f.Advice, "$1`$2`")
	}
}

func hasSeparateCopies(s *store.Service) bool { return s.Data.Separate && volumes.Has(s) }

// judgeReplicaCopies reports replicas that had separate copies of a volume before the cluster kept them together.
func judgeReplicaCopies(q *inquiry, s *store.Service) {
	q.reads(store.KindCluster, store.KindVolume)
	if names := volumes.SplitVolumes(q.View, s); len(names) > 0 && volumes.Pins(q.View, s) {
		q.warn(OfService(s), checkVolumes, catalog.VolumeSplit,
			fmt.Sprintf("volume %s is split: the replicas of %s have a separate copy on each node", names[0], s.Spec.Name),
			"if that is intended, add the label "+label.Volume+"="+volumes.Anywhere+"; otherwise merge the copies on one node, "+
				"and scale the service to 1 with a constraint for that node, and then up again").Item = "replicas"
	}
}

// volumeCommand matches a command in the advice of package volumes, which tasks show as plain text.
var volumeCommand = regexp.MustCompile(`(\(|: )(meshctl volume [^)]+)`)

func judgeVolumeOptions(q *inquiry, s *store.Service) {
	for _, m := range s.Spec.TaskTemplate.ContainerSpec.Mounts {
		if m.VolumeOptions != nil && m.VolumeOptions.DriverConfig != nil && len(m.VolumeOptions.DriverConfig.Options) > 0 {
			q.reads(store.KindVolume, store.KindNode)
		}
	}
	for _, reason := range volumes.IgnoredOptions(q.View, s, services.Tasks(s.Spec.Mode, 0)) {
		q.warn(OfService(s), checkVolumes, catalog.OptionsIgnored, "service "+s.Spec.Name+": "+reason, volumes.OptionsAdvice)
	}
}
