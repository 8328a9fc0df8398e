package translate

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/mount"

	"github.com/meshd/meshd/meshd/features/compose/composeapi"
	"github.com/meshd/meshd/orchestrator/volumes/database"
	"github.com/meshd/meshd/orchestrator/volumes/kept"
)

// Slot stands for the number of a replica in the name of a volume or a host.
const Slot = "{{.Task.Slot}}"

// OwnVolumes returns the full names of the named and anonymous volumes of the active services, without the external ones. They may be templates.
func OwnVolumes(p *types.Project) (names []string) {
	names = append(names, togetherVolume(p))
	for _, s := range p.Services {
		names = append(names, p.Name+"_"+s.Name+".{{.Path}}-"+Slot, p.Name+"_"+s.Name+"."+Slot+".at.{{.Path}}")
		for _, m := range s.Volumes {
			switch v := p.Volumes[m.Source]; {
			case m.Type != types.VolumeTypeVolume, bool(v.External):
			case m.Source == "":
				names = append(names, p.Name+"_"+anonymousVolume(p, s.Name, m.Target))
			default:
				names = append(names, strings.ReplaceAll(v.Name, "{{.Service.Name}}", p.Name+"_"+s.Name))
			}
		}
	}
	return names
}

// anonymousVolume returns the key of the volume that earlier releases gave a single replica for a mount without a source.
func anonymousVolume(p *types.Project, service, target string) string {
	return (&project{Project: p}).nameFor(service + ":" + target)
}

// KeptVolume returns the name of the volume that takes the place of an anonymous one of a service. It may contain Slot.
func (f Facts) KeptVolume(p *types.Project, s types.ServiceConfig, target string) string {
	earlier := p.Name + "_" + anonymousVolume(p, s.Name, target)
	if _, exists := f.Volumes[earlier]; exists && (&service{ServiceConfig: s}).single() {
		return earlier
	}
	ofCluster := kept.Volume{Service: p.Name + "_" + s.Name, Slot: Slot, Key: kept.KeyOf(path.Clean(target))}
	for name := range f.Volumes { // it was deployed as a stack before
		if v, is := kept.Parse(name); is && v.Service == ofCluster.Service && v.Key == ofCluster.Key && !f.hasOwn(p, s, target) {
			return ofCluster.Name()
		}
	}
	return ownVolume(p, s, target)
}

// hasOwn reports whether the first replica has the volume of ownVolume.
func (f Facts) hasOwn(p *types.Project, s types.ServiceConfig, target string) bool {
	_, exists := f.Volumes[strings.Replace(ownVolume(p, s, target), Slot, "1", 1)]
	return exists
}

func ownVolume(p *types.Project, s types.ServiceConfig, target string) string {
	return p.Name + "_" + s.Name + "." + (&project{Project: p}).nameFor(path.Clean(target)) + "-" + Slot
}

// AnonymousVolumes returns the results of KeptVolume among the mounts of a deployed service.
func AnonymousVolumes(stack, service string, mounts []mount.Mount) (names []string) {
	p := &types.Project{Name: stack}
	for _, m := range mounts {
		if m.Source == stack+"_"+anonymousVolume(p, service, m.Target) || m.Source == (Facts{}).KeptVolume(p, types.ServiceConfig{Name: service}, m.Target) {
			names = append(names, m.Source)
		}
	}
	return names
}

func isAnonymous(v types.ServiceVolumeConfig) bool {
	return v.Type == types.VolumeTypeVolume && v.Source == ""
}

// declare adds a volume with a full name to the project, and returns its key.
func (p *project) declare(name string) string {
	key := strings.TrimSuffix(strings.TrimPrefix(name, p.Name+"_"), "-"+Slot)
	add(&p.Volumes, key, types.VolumeConfig{Name: name})
	return key
}

// inheritVolumes names the anonymous volumes and those of images, which Compose keeps when it replaces a container, and resolves volumes_from.
func (p *project) inheritVolumes() {
	p.each(func(s *service) {
		for i, v := range s.Volumes {
			if v.Type == types.VolumeTypeVolume {
				s.Volumes[i].Bind = nil // it has the option z, which the engine applies to all volumes
			}
			if isAnonymous(v) && !strings.HasSuffix(s.deploy().Mode, "-job") {
				s.Volumes[i].Source = p.declare(p.known.KeptVolume(p.Project, s.ServiceConfig, v.Target))
			}
		}
		if len(s.VolumesFrom) == 0 {
			s.imageVolumes()
		}
	})
	p.each(func(s *service) {
		s.inherit(s.VolumesFrom, false)
		s.VolumesFrom = nil
		s.imageVolumes()
	})
}

// imageVolumes mounts a volume at each VOLUME of the image that has no mount. The directory of its database counts as one.
func (s *service) imageVolumes() {
	image := s.p.known.Images[s.Name]
	targets := image.Volumes
	if dir := DataDirectory(image, s.ServiceConfig); dir != "" && !s.mountedAround(dir) {
		targets = append(slices.Clip(targets), dir)
	}
	for _, target := range targets {
		if !s.mounted(target) && !strings.HasSuffix(s.deploy().Mode, "-job") {
			name := s.p.known.KeptVolume(s.p.Project, s.ServiceConfig, target)
			s.Volumes = append(s.Volumes, types.ServiceVolumeConfig{Type: types.VolumeTypeVolume, Source: s.p.declare(name), Target: target})
			s.note("image", "each replica keeps its VOLUME %s, and stays with it; the first has the volume %s", target, strings.Replace(name, Slot, "1", 1))
		}
	}
	if len(image.Server) > 0 && database.Named(image.Server[0]) != "" && len(s.Tmpfs) == 0 && !slices.ContainsFunc(s.Volumes, mayHaveData) {
		s.note("image", "the database has no volume, so a restart LOSES its data: make a dump, and mount a volume or a tmpfs")
	}
}

func mayHaveData(v types.ServiceVolumeConfig) bool {
	return !v.ReadOnly && !fileName.MatchString(v.Target)
}

// DataDirectory returns where the database of a service has its data if its image declares no VOLUME for that. Otherwise it returns "".
func DataDirectory(image composeapi.Image, s types.ServiceConfig) string {
	c := database.Container{WorkingDir: cmp.Or(s.WorkingDir, image.Data), Cmd: s.Command, Env: []string{"PGDATA=" + image.Data}}
	c.Env = append(c.Env, s.Environment.ToMapping().Values()...)
	if len(c.Cmd) == 0 || strings.HasPrefix(c.Cmd[0], "-") {
		c.Cmd = slices.Concat(image.Server[:min(1, len(image.Server))], c.Cmd)
	}
	if dir := c.Server().Dir; image.Data != "" && dir != "" && dir != "/" {
		return dir
	}
	return image.Data
}

// mountedAround reports whether the service has something at a directory or above it.
func (s *service) mountedAround(dir string) bool {
	return dir != "/" && (s.mounted(dir) || s.mountedAround(path.Dir(dir)))
}

// inherit adds the mounts of other services. The loader has refused cycles.
func (s *service) inherit(from []string, readOnly bool) {
	for _, entry := range slices.Backward(from) {
		name, mode, _ := strings.Cut(entry, ":")
		other, active := s.p.Services[name]
		if !active {
			s.refuse("volumes_from", "%q is no active service: mount a named volume in both", entry)
			continue
		}
		for _, v := range other.Volumes {
			if v.Type != types.VolumeTypeTmpfs && !s.mounted(v.Target) {
				v.ReadOnly = v.ReadOnly || readOnly || mode == "ro"
				if first, perSlot := strings.CutSuffix(s.p.Volumes[v.Source].Name, "-"+Slot); perSlot && strings.HasPrefix(first, s.p.Name+"_"+name+".") {
					v.Source = s.p.declare(first + "-1")
				}
				s.Volumes = append(s.Volumes, v)
			}
		}
		s.inherit(other.VolumesFrom, readOnly || mode == "ro")
	}
}
