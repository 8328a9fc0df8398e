package translate

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
)

// CheckUpdate returns an error if a translated service would lose sight of data that it would keep with Compose.
func CheckUpdate(old, next swarm.ServiceSpec) error {
	if old.TaskTemplate.ContainerSpec == nil {
		return nil
	}
	had, has := old.TaskTemplate.ContainerSpec.Mounts, next.TaskTemplate.ContainerSpec.Mounts
	r, p := next.Mode.Replicated, cmp.Or(next.TaskTemplate.Placement, &swarm.Placement{})
	scaled := r != nil && r.Replicas != nil && *r.Replicas > 1 && next.Labels[label.Volume] != "anywhere"
	anchored := mountAt(had, Anchor).Source != "" && !slices.ContainsFunc(p.Constraints, oneNode.MatchString)
	for _, m := range has {
		was := mountAt(had, m.Target)
		onNode := anchored && m.Type == mount.TypeBind && !systemPath.MatchString(m.Source)
		if scaled && was.Source != "" && (onNode || strings.Contains(m.Source, ".") && strings.HasSuffix(m.Source, Slot) && !strings.Contains(was.Source, Slot)) {
			return fmt.Errorf("several replicas would start without the data in %s: use a named volume, or a constraint for the node with a path; "+
				"if the data is disposable, add %s=anywhere to deploy.labels", m.Target, label.Volume)
		}
		for _, outer := range had {
			rest, inside := strings.CutPrefix(directoryOf(m), directoryOf(outer)+"/")
			if inside && rest != "" && was.Source == "" && m.Target == path.Join(outer.Target, rest) {
				return fmt.Errorf("a new volume for %s would hide that part of the volume for %s: mount %[2]s as a whole", directoryOf(m), directoryOf(outer))
			}
		}
	}
	return nil
}

// mountAt returns the mount with a target, or the zero value.
func mountAt(mounts []mount.Mount, target string) (m mount.Mount) {
	if i := slices.IndexFunc(mounts, func(m mount.Mount) bool { return m.Target == target }); i >= 0 {
		m = mounts[i]
	}
	return m
}

func directoryOf(m mount.Mount) string {
	return cmp.Or(m.VolumeOptions, &mount.VolumeOptions{}).Labels[label.Directory]
}
