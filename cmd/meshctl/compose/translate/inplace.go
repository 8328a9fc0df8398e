package translate

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/volumes/kept"
)

// SentVolumes returns the volumes that may stand for the relative paths of a project that is sent, with these paths.
func SentVolumes(loaded *types.Project) map[string]string {
	p, paths := &project{Project: loaded}, map[string]string{}
	for _, s := range p.AllServices() {
		for _, v := range s.Volumes {
			if p.isLocal(v) {
				paths[p.Name+"_"+p.nameFor(p.shown(v.Source))] = p.shown(v.Source)
			}
		}
	}
	return paths
}

// stayInPlace keeps a service on the node of its project if it needs anything there that cannot move.
func (s *service) stayInPlace() {
	if s.p.known.Node == "" {
		return
	}
	d := s.deploy()
	d.Labels = d.Labels.Add(label.InPlace, s.p.known.Node+":"+s.p.WorkingDir)
	unplaced := len(d.Placement.Constraints) == 0 && !strings.HasPrefix(d.Mode, "global") && d.Labels[label.Volume] != "anywhere"
	ofMachine := s.Networks["mode-host"] != nil || len(s.Devices)+len(traefikKeys(s.ServiceConfig)) > 0 || callsHost(s.ServiceConfig) ||
		hasPath(s.ServiceConfig) || slices.ContainsFunc(s.p.written, func(o types.ServiceConfig) bool { return hasPath(o) && feeds(s.ServiceConfig, o) })
	if slices.ContainsFunc(s.Volumes, s.p.isLocal) || s.borrows() || unplaced && ofMachine {
		d.Placement.Constraints = append(d.Placement.Constraints, "node.id=="+s.p.known.Node)
	}
	for i := range s.Ports {
		if s.borrows() { // the engine publishes them
			s.Ports[i].Mode = "host"
		}
	}
}

// callsHost reports whether a service has a name for the machine that runs it.
func callsHost(s types.ServiceConfig) bool {
	return slices.ContainsFunc(s.ExtraHosts.AsList("="), func(entry string) bool { return strings.HasSuffix(entry, "=host-gateway") })
}

func hasPath(s types.ServiceConfig) bool {
	return slices.ContainsFunc(s.Volumes, func(v types.ServiceVolumeConfig) bool { return v.Type == types.VolumeTypeBind })
}

// inPlace translates the mount of a path of this machine, which is the node of the project. A writable directory also becomes a volume,
// which the task does not mount. That gives it what all volumes have: one writer, backups, and a mark that shows when its data is missing.
func (s *service) inPlace(key string, v types.ServiceVolumeConfig) {
	source := filepath.Clean(v.Source)
	switch info, err := s.p.disk.Stat(source); {
	case errors.Is(err, fs.ErrNotExist) && (s.p.disk.mustExist(v) || !s.p.disk.isEmpty(source)):
		s.refuse(key, "%s does not exist: create the file or the directory", s.p.shown(source))
	case errors.Is(err, fs.ErrNotExist):
		s.p.missing = append(s.p.missing, source)
	case err == nil && !info.IsDir(), err != nil && fileName.MatchString(source):
		return
	}
	if !s.p.isLocal(v) && strings.HasPrefix(source, "/tmp/") { // it is meant to vanish
		return
	}
	family := kept.DirectoryPrefix + s.p.nameFor(s.p.shown(source)) + "-"
	name := fmt.Sprintf("%s%.4x", family, sha256.Sum256([]byte(s.p.disk.resolve(source))))
	if !v.ReadOnly && !slices.Contains(s.p.known.Volumes[s.p.Name+"_"+name], s.p.known.Node) && s.p.disk.isEmpty(source) {
		for other, nodes := range s.p.known.Volumes {
			hash, sibling := strings.CutPrefix(other, s.p.Name+"_"+family)
			oldCopy := strings.Contains(hash, ".") // a restore has set it aside
			if sibling && !oldCopy && len(nodes) > 0 && !slices.Contains(s.p.known.Empty, other) {
				s.refuse(key, "%s is empty here, and the project has used another directory for it: bring its data here, or give that up with `meshctl volume rm %s`", s.p.shown(source), other)
			}
		}
	}
	if target := label.OwnTargets + name; !v.ReadOnly && !s.mounted(target) {
		add(&s.p.Volumes, name, types.VolumeConfig{
			Labels: types.Labels{label.Directory: s.p.shown(source)}, Driver: "local",
			DriverOpts: types.Options{"type": "none", "o": "bind", "device": s.p.disk.resolve(source)},
		})
		s.Volumes = append(s.Volumes, types.ServiceVolumeConfig{Type: types.VolumeTypeVolume, Source: name, Target: target, Volume: &types.ServiceVolumeVolume{NoCopy: true}})
	}
}

// resolve follows the links in a path, whose end need not exist.
func (d Disk) resolve(file string) string {
	if target, err := d.EvalSymlinks(file); err == nil || filepath.Dir(file) == file {
		return target
	}
	return filepath.Join(d.resolve(filepath.Dir(file)), filepath.Base(file))
}

// borrow lets a network stand for the one that the node's engine has, so that containers of Compose stay on it.
func (p *project) borrow(key string) {
	n := p.Networks[key]
	if slices.ContainsFunc(p.fixedAddresses(key), netip.Addr.IsValid) {
		p.refuse("networks."+key, "tasks cannot have fixed addresses on a network that stays in the engine: use their names")
	}
	p.Networks[key] = types.NetworkConfig{
		Name: strings.TrimRight(fmt.Sprintf("%.63s", p.Name+"_"+p.nameFor(n.Name)), "-"), Driver: "bridge", Internal: p.known.Shared[n.Name].Internal, Labels: types.Labels{label.EngineNetwork: n.Name},
	}
	p.note("networks."+key, "%s stays a network of this node's engine, so its services run and publish their ports only here", n.Name)
}

// borrows reports whether the service is on such a network.
func (s *service) borrows() bool {
	return slices.ContainsFunc(sorted(s.Networks), func(key string) bool { return s.p.Networks[key].Labels[label.EngineNetwork] != "" })
}
