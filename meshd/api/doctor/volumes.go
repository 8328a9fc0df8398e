package doctor

import (
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/leader/scheduler"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/health"
)

// maxAlike limits the findings of one kind. If the target is down, all backups fail.
const maxAlike = 10

// volumeHealthFindings reports the backups and operations of volumes that need attention.
func volumeHealthFindings(c member.Control) (out []doctor.Finding) {
	var all []health.Problem
	c.Store().View(func(v *store.View) { all = health.Find(v, time.Now()) })
	count := map[health.Kind]int{}
	for _, t := range all {
		if count[t.Kind]++; count[t.Kind] <= maxAlike {
			out = append(out, doctor.VolumeProblem(t.Says, t.Advice))
		}
	}
	if more := len(all) - len(out); more > 0 {
		out = append(out, doctor.MoreVolumeProblems(more))
	}
	return out
}

// volumeFindings returns a finding for each volume that is missing or split, for each task that waits for its volume, and one if tasks may
// lose theirs because of the swarm's age.
func volumeFindings(c member.Control) (out []doctor.Finding) {
	c.Store().View(func(v *store.View) {
		for _, n := range v.Nodes() {
			if why := placement.FullDisk(n); why != "" && placement.Reached(n) {
				out = append(out, doctor.FullDisk(n.Hostname(), why))
			}
		}
		problems := volumes.Problems(v)
		for _, p := range problems {
			out = append(out, doctor.WrongData(p.Says, p.Advice, p.Harmless))
		}
		var unprotected []string
		for _, s := range v.Services() {
			for _, reason := range volumes.IgnoredOptions(v, s, services.Tasks(s.Spec.Mode, 0)) {
				out = append(out, doctor.IgnoredVolumeOptions(s.Spec.Name, reason, volumes.OptionsAdvice))
			}
			if !volumes.HasAny(&s.Spec.TaskTemplate) {
				continue
			}
			if value := s.Spec.Labels[label.Volume]; value != volumes.Pinned && value != volumes.Anywhere && len(volumes.Owned(s.Spec.Mode, &s.Spec.TaskTemplate)) > 0 {
				unprotected = append(unprotected, s.Spec.Name)
			}
			for _, t := range v.TasksOfService(s.ID) {
				reason, advice := scheduler.WaitsForVolume(t.Status.Err)
				reported := slices.ContainsFunc(problems, func(p volumes.Problem) bool { return !p.Harmless && strings.HasPrefix(p.Says, reason) })
				if reason != "" && !reported && tasklife.Wanted(t) && !tasklife.Placed(t) {
					out = append(out, doctor.WaitingForVolume(strings.TrimSuffix(lookup.TaskName(v, t), "."+t.ID), reason, advice))
				}
			}
		}
		if cl := v.Cluster(); len(unprotected) > 0 && cl != nil && !volumes.RequireHome(cl) && cl.Spec.Labels[label.Volume] == "" {
			out = append(out, doctor.VolumesLeftBehind(unprotected))
		}
	})
	return out
}
