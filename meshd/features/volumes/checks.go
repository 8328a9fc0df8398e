package volumes

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/meshd/problems/checks"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/renames"
)

// emptyNotice is how long the list says that a new service has started empty. "docker stack deploy" drops that warning.
const emptyNotice = 24 * time.Hour

// checkTwins reports services that write to the data of their former selves.
func checkTwins(q *check.Case) {
	for _, s := range renames.Writers(q.View) {
		q.ReadsTasks(s)
	}
	for _, t := range renames.Twins(q.View) {
		q.Reads(store.KindService, store.KindDeploy)
		f := q.Warn(check.OfService(t.Service), "deploys", catalog.TwoWriters,
			fmt.Sprintf("services %s and %s run the same program, and both write to %s",
				t.Former.Spec.Name, t.Service.Spec.Name, t.Data), t.Advice())
		f.Severity = store.SeverityError
		if t.Neighbours() {
			f.Severity = store.SeverityNote
		}
		if q.Deploying(t.Service.Stack()) { // the other one may be in the same file
			f.For = check.Transient
		}
	}
}

// checkRename reports a service that waits for the data of its former self, or has started without it.
func checkRename(q *check.Case, s *store.Service) {
	const topic, reason = "deploys", catalog.RenameConflict
	if s.SentIn == "" {
		return
	}
	if q.Deploying(s.Stack()) && q.Problem(checks.RenameConflict(s)) == nil {
		q.Reads(store.KindDeploy)
		return
	}
	if len(s.Succeeds) > 0 {
		q.Reads(store.KindService, store.KindNode, store.KindDeploy)
	}
	for _, c := range renames.Conflicts(q.View, s) {
		q.Warn(check.OfService(s), topic, reason, c.String()+", so one of them waits", c.Advice())
	}
	if end := s.CreatedAt.Add(emptyNotice); q.Now.Before(end) {
		for _, warning := range renames.Warnings(q.View, s, nil, s.CreatedAt) { // a second stack from the same file looks the same
			q.Reads(store.KindService, store.KindVolume)
			q.Passed(end)
			q.Note(check.OfService(s), topic, catalog.StartedEmpty, warning, "if it should start empty, do nothing: this note ends after a day")
		}
	}
}

// ItemData is the item of data that is missing or split.
const ItemData = "data"

// HasVolumes reports whether a service has a volume in its newest or its active spec.
func HasVolumes(s *store.Service) bool {
	return volumes.Has(s) || volumes.HasAny(&s.Active().TaskTemplate)
}

func hasMounts(s *store.Service) bool {
	c := s.Spec.TaskTemplate.ContainerSpec
	return c != nil && len(c.Mounts) > 0
}

// ownerOf returns the service with a name as a subject, or the volume if there is no such service.
func ownerOf(v *store.View, service, volume string) store.Subject {
	if s := v.ServiceByName(service); s != nil {
		return check.OfService(s)
	}
	return store.Subject{Kind: store.KindVolume, ID: volume, Name: volume}
}

// checkData reports volumes that are missing or split. Each is a problem of its first service, with effects on the others.
func checkData(q *check.Case) {
	q.Reads(store.KindVolume)
	if !slices.ContainsFunc(q.Volumes(),
		func(c *store.Volume) bool { return c.Missing || len(c.Services) > 0 && len(q.VolumesNamed(c.Name)) > 1 }) {
		return
	}
	q.Reads(store.KindCluster, store.KindNode, store.KindVolumeOp, store.KindRepository)
	for _, s := range q.Services() {
		if HasVolumes(s) {
			q.ReadsTasks(s)
		}
	}
	for c, p := range volumes.Problems(q.View) {
		q.Reads(store.KindService) // for the subject
		reportCopy(q, c, p)
	}
	q.SanitizeAdvice()
	for _, f := range q.Found {
		f.Advice = volumeCommand.ReplaceAllString(f.Advice, "$1`$2`")
	}
}

func reportCopy(q *check.Case, c *store.Volume, p store.Problem) {
	reason, wait := catalog.VolumeSplit, check.Transient
	if c.Missing {
		reason, wait = catalog.VolumeMissing, 0
	}
	if volumes.Outdated(c) {
		reason = catalog.VolumeOutdated
	}
	users := slices.DeleteFunc(p.Effects, func(e store.Effect) bool { return q.ServiceByName(e.Subject.Name) == nil })
	if p.Severity == store.SeverityNote {
		q.Note(ownerOf(q.View, cmp.Or(users...).Subject.Name, c.Name), check.TopicVolumes, reason, p.Cause, p.Advice)
		return
	}
	var first []string
	for _, user := range users {
		f := q.Warn(ownerOf(q.View, user.Subject.Name, c.Name), check.TopicVolumes, reason, p.Cause, p.Advice)
		f.Item, f.Severity, f.For, f.CausedBy, f.Brief = ItemData, p.Severity, wait, first, user.Says
		if first == nil {
			first = []string{f.Key()}
		}
	}
}

func hasSeparateCopies(s *store.Service) bool { return s.Data.Separate && volumes.Has(s) }

// checkReplicaCopies reports replicas that had separate copies of a volume before the cluster kept them together.
func checkReplicaCopies(q *check.Case, s *store.Service) {
	q.Reads(store.KindCluster, store.KindVolume)
	if names := volumes.SplitVolumes(q.View, s); len(names) > 0 && volumes.Pins(q.View, s) {
		q.Warn(check.OfService(s), check.TopicVolumes, catalog.VolumeSplit,
			fmt.Sprintf("volume %s is split: the replicas of %s have a separate copy on each node", names[0], s.Spec.Name),
			"if that is intended, add the label "+label.Volume+"="+volumes.Anywhere+"; otherwise merge the copies on one node, "+
				"and scale the service to 1 with a constraint for that node, and then up again").Item = "replicas"
	}
}

// volumeCommand matches a command in the advice of package volumes, which tasks show as plain text.
var volumeCommand = regexp.MustCompile(`(\(|: )(meshctl volume [^)]+)`)

func checkVolumeOptions(q *check.Case, s *store.Service) {
	for _, m := range s.Spec.TaskTemplate.ContainerSpec.Mounts {
		if m.VolumeOptions != nil && m.VolumeOptions.DriverConfig != nil && len(m.VolumeOptions.DriverConfig.Options) > 0 {
			q.Reads(store.KindVolume, store.KindNode)
		}
	}
	for _, reason := range volumes.IgnoredOptions(q.View, s, services.Tasks(s.Spec.Mode, 0)) {
		q.Warn(check.OfService(s), check.TopicVolumes, catalog.OptionsIgnored, "service "+s.Spec.Name+": "+reason, volumes.OptionsAdvice)
	}
}

func allChecks() []check.Check {
	return []check.Check{
		check.Cluster(HasVolumes, checkData), check.Cluster(HasVolumes, checkOperations), check.Cluster(hasMounts, checkTwins),
		check.EachService(hasSeparateCopies, checkReplicaCopies),
		check.EachService(hasMounts, checkVolumeOptions), check.EachService(hasMounts, checkRename),
	}
}
