package deploy

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"
)

// For an image that no registry has, the API adds the platforms that Docker's client would have looked up. Leaders of all releases schedule
// by them, so they are stored in the template. Clients must not read them back, or a tool that compares specs would see a change at each
// run. A last entry that no node matches marks them, and stays with them in tasks, earlier specs and backups.
var (
	addedPlatforms = swarm.Platform{OS: "meshd", Architecture: "added-platforms"}
	// addedPlacement says that the client sent no Placement at all.
	addedPlacement = swarm.Platform{OS: "meshd", Architecture: "added-placement"}
)

// AddPlatforms limits a template to platforms, unless the client has done that itself.
func AddPlatforms(t *swarm.TaskSpec, platforms []swarm.Platform) {
	placement, mark := swarm.Placement{}, addedPlacement
	if t.Placement != nil {
		placement, mark = *t.Placement, addedPlatforms
	}
	if len(placement.Platforms) > 0 {
		return
	}
	placement.Platforms = slices.Concat(platforms, []swarm.Platform{mark})
	t.Placement = &placement
}

// AddedPlatforms returns what AddPlatforms has added to a template, or nil.
func AddedPlatforms(t swarm.TaskSpec) []swarm.Platform {
	if t.Placement == nil || !slices.ContainsFunc(t.Placement.Platforms, isMark) {
		return nil
	}
	return t.Placement.Platforms
}

// AsSent returns a template without what AddPlatforms has added.
func AsSent(t swarm.TaskSpec) swarm.TaskSpec {
	added := AddedPlatforms(t)
	if added == nil {
		return t
	}
	placement := *t.Placement
	placement.Platforms = nil
	t.Placement = &placement
	empty := len(placement.Constraints)+len(placement.Preferences) == 0 && placement.MaxReplicas == 0
	if empty && slices.Contains(added, addedPlacement) {
		t.Placement = nil
	}
	return t
}

// keepPlatforms gives a template the added platforms of old, which clients cannot send back, as long as its image stays the same.
func keepPlatforms(t *swarm.TaskSpec, old swarm.TaskSpec) {
	added := AddedPlatforms(old)
	if added == nil || t.ContainerSpec == nil || old.ContainerSpec == nil || t.ContainerSpec.Image != old.ContainerSpec.Image {
		return
	}
	var placement swarm.Placement
	if t.Placement != nil {
		placement = *t.Placement
	}
	if len(placement.Platforms) == 0 {
		placement.Platforms = added
		t.Placement = &placement
	}
}

func isMark(p swarm.Platform) bool { return p == addedPlatforms || p == addedPlacement }
