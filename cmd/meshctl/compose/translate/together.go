package translate

import (
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/meshd/meshd/orchestrator/label"
)

// keepTogether lets services start on one node if the scheduler cannot see that they have to. They share an empty volume for that, which
// moves with them. This applies to
//
//   - the writers of volumes that a service in a profile mounts, such as a backup, since it is deployed later
//   - the project's own Traefik and the services with its labels, since it sees only the containers of its node.
func (p *project) keepTogether() {
	var names []string
	for _, s := range p.written {
		var group []string
		for _, other := range p.written {
			routed := isTraefik(s) && p.known.Node == "" && (other.Name == s.Name || len(traefikKeys(other)) > 0)
			if routed || feeds(other, s) && len(s.Profiles) > 0 && len(other.Profiles) == 0 {
				group = append(group, other.Name)
			}
		}
		if len(group) > 1 {
			names = append(names, group...)
		}
	}
	p.each(func(s *service) {
		if s.Profiles = nil; slices.Contains(names, s.Name) {
			follows := !isTraefik(s.ServiceConfig) && !slices.ContainsFunc(s.Volumes, writesData) // a writer could not start first in an update
			s.Volumes = append(slices.Clip(s.Volumes), types.ServiceVolumeConfig{
				Type: types.VolumeTypeVolume, Source: p.declare(togetherVolume(p.Project)), Target: Together, ReadOnly: follows,
			})
		}
	})
}

// Together is the target of that volume.
const Together = label.TogetherTarget

func togetherVolume(p *types.Project) string {
	return p.Name + "_" + (&project{Project: p}).nameFor("/together")
}

func writesData(v types.ServiceVolumeConfig) bool {
	return v.Source != "" && !v.ReadOnly && !systemPath.MatchString(v.Source)
}

// feeds reports whether a service writes to something that another one mounts.
func feeds(writer, reader types.ServiceConfig) bool {
	return slices.ContainsFunc(reader.VolumesFrom, func(from string) bool { return strings.HasPrefix(from+":", writer.Name+":") }) ||
		slices.ContainsFunc(writer.Volumes, func(v types.ServiceVolumeConfig) bool {
			return writesData(v) && slices.ContainsFunc(reader.Volumes, func(o types.ServiceVolumeConfig) bool { return o.Source == v.Source })
		})
}
