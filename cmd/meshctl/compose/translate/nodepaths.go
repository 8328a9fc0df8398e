package translate

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/mount"

	"github.com/meshd/meshd/orchestrator/label"
)

// systemPath matches paths that belong to a node's system. They hold no data of the project, and an empty directory cannot replace them.
var systemPath = regexp.MustCompile(`^/((dev|proc|sys|run|var/run|lib/modules|var/lib/docker)(/.*)?|etc|etc/localtime|var/log|tmp|)$`)

// systemFile matches further paths that most nodes have.
var systemFile = regexp.MustCompile(`^/etc/(timezone|passwd|group|hosts|hostname|machine-id|os-release|resolv.conf|ssl/certs)/?$`)

// IsData reports whether a mount is a path of a node that may have data of a project.
func IsData(m mount.Mount) bool {
	return m.Type == mount.TypeBind && !systemPath.MatchString(path.Clean(m.Source)) && !systemFile.MatchString(m.Source)
}

// oneNode matches the constraints that allow only one node.
var oneNode = regexp.MustCompile(`^\s*node\.(id|hostname)\s*==`)

// nodePath translates a bind mount of an absolute path, or of any path in place.
func (s *service) nodePath(key string, v types.ServiceVolumeConfig) {
	if v.Bind != nil && v.Bind.SELinux != "" {
		s.note(key, "the option %s has no effect: on nodes with SELinux, label %s with chcon", v.Bind.SELinux, v.Source)
		v.Bind.SELinux = ""
	}
	if systemPath.MatchString(path.Clean(v.Source)) && !s.p.isLocal(v) {
		return
	}
	if s.p.known.Node != "" && slices.Contains(s.deploy().Placement.Constraints, "node.id=="+s.p.known.Node) {
		s.inPlace(key, v)
		return
	}
	switch d := s.deploy(); {
	case slices.ContainsFunc(d.Placement.Constraints, oneNode.MatchString) || strings.HasPrefix(d.Mode, "global") || d.Labels[label.Volume] == "anywhere" || !s.p.writes(v.Source):
		s.note(key, "%s is a path on the node that runs the task", v.Source)
	case !s.single():
		s.note(key, "%s must exist on the nodes, and each has its own: to keep the replicas on one node, add a constraint", v.Source)
		return
	default:
		s.anchor(v.ReadOnly)
		s.note(key, "%s is a path on a node, and the service stays there", v.Source)
	}
	if !v.ReadOnly && s.Deploy.Labels[label.Backup] != "" {
		s.note(key, "%s is in no backup, because it is not a volume", v.Source)
	}
	if v.Bind != nil && bool(v.Bind.CreateHostPath) && !fileName.MatchString(v.Source) {
		s.created = append(s.created, v.Target)
	}
}

// Anchor is the target of an empty volume that does not move. It keeps the services that have data in paths of a node on that node,
// since they would start with empty directories elsewhere. Programs do not look for data in /dev.
const Anchor = label.AnchorTarget

func (s *service) anchor(readOnly bool) {
	if i := slices.IndexFunc(s.Volumes, func(v types.ServiceVolumeConfig) bool { return v.Target == Anchor }); i >= 0 {
		s.Volumes[i].ReadOnly = s.Volumes[i].ReadOnly && readOnly
		return
	}
	name := s.p.nameFor("/node")
	add(&s.p.Volumes, name, types.VolumeConfig{Labels: types.Labels{label.Directory: "/"}})
	add(&s.Deploy.Labels, label.VolumeMove, "false")
	s.Volumes = append(s.Volumes, types.ServiceVolumeConfig{Type: types.VolumeTypeVolume, Source: name, Target: Anchor, ReadOnly: readOnly})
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
