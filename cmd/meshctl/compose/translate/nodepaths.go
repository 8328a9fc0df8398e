package translate

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
)

// systemPath matches paths that belong to a node's system. They hold no data of the project, and an empty directory cannot replace them.
var systemPath = regexp.MustCompile(`^/((dev|proc|sys|run|var/run|lib/modules|var/lib/docker)(/.*)?|etc|etc/localtime|var/log|tmp|)$`)

// nodePath translates a bind mount of an absolute path.
func (s *service) nodePath(key string, v types.ServiceVolumeConfig) {
	if v.Bind != nil && v.Bind.SELinux != "" {
		s.note(key, "the option %s has no effect: on nodes with SELinux, label %s with chcon", v.Bind.SELinux, v.Source)
		v.Bind.SELinux = ""
	}
	if systemPath.MatchString(path.Clean(v.Source)) {
		return
	}
	if s.anchor(path.Clean(v.Source)) {
		s.note(key, "%s is a path on the node where the service first runs, and the service stays there: to choose the node, add a constraint", v.Source)
	} else {
		s.note(key, "%s is a path on the node that runs the task", v.Source)
	}
	if v.Bind == nil || !bool(v.Bind.CreateHostPath) || fileName.MatchString(v.Source) {
		return
	}
	s.changes = append(s.changes, func(c *swarm.ContainerSpec) {
		for i, m := range c.Mounts {
			if m.Target == v.Target {
				c.Mounts[i].BindOptions = cmp.Or(m.BindOptions, &mount.BindOptions{})
				c.Mounts[i].BindOptions.CreateMountpoint = true
			}
		}
	})
}

// anchor keeps a service on its node if the project writes to a path there, and reports whether it does. On another node, a task would
// start with an empty directory. The anchor is an empty volume that does not move, and that all such services of the project share.
func (s *service) anchor(source string) bool {
	const target = "/dev/.mesh-node" // programs do not look for data in /dev, and it is writable in all containers
	d := s.deploy()
	if len(d.Placement.Constraints) > 0 || strings.HasPrefix(d.Mode, "global") || d.Labels[label.Volume] == "anywhere" || !s.p.writes(source) {
		return false
	}
	if name := s.p.nameFor("/node"); !s.mounted(target) {
		add(&s.p.Volumes, name, types.VolumeConfig{Labels: types.Labels{label.Directory: "/"}})
		add(&d.Labels, label.VolumeMove, "false")
		s.Volumes = append(s.Volumes, types.ServiceVolumeConfig{Type: types.VolumeTypeVolume, Source: name, Target: target, ReadOnly: true})
	}
	return true
}

// writes reports whether a service may write to a path of a node.
func (p *project) writes(source string) bool {
	for _, s := range p.AllServices() {
		if slices.ContainsFunc(s.Volumes, func(v types.ServiceVolumeConfig) bool {
			_, inner := below(source, v.Source)
			_, outer := below(v.Source, source)
			return (inner || outer) && !v.ReadOnly && !p.isLocal(v) && !systemPath.MatchString(path.Clean(v.Source))
		}) {
			return true
		}
	}
	return false
}
