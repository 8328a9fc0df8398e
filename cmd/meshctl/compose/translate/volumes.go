package translate

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/meshd/meshd/orchestrator/label"
)

var (
	// placeholders are files that only keep a directory in version control, or that a file manager leaves behind.
	placeholders = []string{".gitkeep", ".keep", ".gitignore", ".empty", ".placeholder", ".DS_Store"}
	// fileName matches paths that are plainly not directories.
	fileName  = regexp.MustCompile(`(?i)([^/]\.(conf|cnf|cfg|ini|json|ya?ml|toml|xml|properties|sql|sqlite3?|sh|py|php|html|txt|pem|crt|key|template)|\.env|/Caddyfile)$`)
	notInName = regexp.MustCompile(`[^a-zA-Z0-9]+`)
)

// nameFor returns the key of the object that stands for a path. The hash keeps it apart from similar paths and from the project's own
// keys. Volumes are found by this name, so it must never change.
func (p *project) nameFor(shown string) string {
	const room = 64 - len("_-01234567") // the limit for secrets and configs
	name := notInName.ReplaceAllString(shown, "-")
	name = strings.Trim(name[max(0, len(name)-max(0, room-len(p.Name))):], "-")
	sum := sha256.Sum256([]byte(shown))
	return strings.TrimPrefix(fmt.Sprintf("%s-%x", name, sum[:4]), "-")
}

// isEmpty reports whether a path is missing, or a directory without files of its own.
func (d Disk) isEmpty(dir string) bool {
	if info, err := d.Stat(dir); err != nil || !info.IsDir() {
		_, err := d.Lstat(dir) // a broken link may lead to a disk that is not mounted
		return errors.Is(err, fs.ErrNotExist)
	}
	entries, err := d.ReadDir(dir)
	return err == nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return !slices.Contains(placeholders, e.Name()) && (!e.IsDir() || !d.isEmpty(filepath.Join(dir, e.Name())))
	})
}

// findDirectories finds the directories that become volumes. It includes inactive services, so that profiles do not change where data is.
func (p *project) findDirectories() {
	for _, s := range p.written {
		for _, v := range s.Volumes {
			if p.known.Node == "" && p.isLocal(v) && p.disk.isEmpty(v.Source) && !p.disk.mustExist(v) {
				add(&p.directories, filepath.Clean(v.Source), p.nameFor(p.shown(v.Source)))
				if !v.ReadOnly {
					p.writable = append(p.writable, filepath.Clean(v.Source))
				}
			}
		}
	}
}

// mustExist reports whether the source of a mount is missing, and a new directory cannot be what the project means.
func (d Disk) mustExist(v types.ServiceVolumeConfig) bool {
	_, err := d.Stat(v.Source)
	return err != nil && (v.Bind != nil && !bool(v.Bind.CreateHostPath) || fileName.MatchString(filepath.ToSlash(v.Source)) || fileName.MatchString(v.Target))
}

// mounts translates the bind mounts.
func (s *service) mounts() {
	written := s.Volumes
	s.Volumes = slices.DeleteFunc(slices.Clone(written), func(v types.ServiceVolumeConfig) bool { return s.p.known.Node == "" && s.p.isLocal(v) })
	order := make([]int, len(written))
	for i := range order {
		order[i] = i
	}
	// Inner mounts come first, because they hide parts of outer ones.
	slices.SortStableFunc(order, func(a, b int) int {
		return strings.Count(written[b].Target, "/") - strings.Count(written[a].Target, "/")
	})
	for _, i := range order {
		if key, v := fmt.Sprint("volumes.", i), written[i]; s.p.known.Node == "" && s.p.isLocal(v) {
			before := len(s.p.errs)
			s.localPath(key, v)
			s.p.unsendable = s.p.unsendable || len(s.p.errs) > before && !(s.p.disk.mustExist(v) && s.p.disk.isEmpty(v.Source))
		} else if v.Type == types.VolumeTypeBind {
			s.nodePath(key, v)
		}
	}
}

func (s *service) localPath(key string, v types.ServiceVolumeConfig) {
	source, shown := filepath.Clean(v.Source), s.p.shown(v.Source)
	for _, dir := range slices.Backward(sorted(s.p.directories)) {
		if rest, inside := below(source, dir); inside && (rest == "." || !s.mounted(path.Join(v.Target, rest))) {
			s.directoryVolume(key, dir, path.Join(v.Target, rest), v.ReadOnly)
		}
	}
	switch info, err := s.p.disk.Stat(source); {
	case s.p.directories[source] != "":
	case errors.Is(err, fs.ErrNotExist):
		s.refuse(key, "%s does not exist: create the file, or an empty directory to get a volume", shown)
	case err != nil:
		s.refuse(key, "%v", err)
	case info.IsDir() && !v.ReadOnly:
		s.refuse(key, "%s has files and is writable, but the nodes cannot write to this machine: add :ro to send a copy with each deploy, "+
			"or use a named volume and fill it with `meshctl volume import %s_NAME`", shown, s.p.Name)
	default:
		if info.Mode().IsRegular() {
			s.writableFile(key, v)
		}
		if strings.HasPrefix(shown, "~") {
			s.note(key, "%s is copied from this machine to the cluster", shown)
		}
		s.send(parcel{key: key, source: source, target: v.Target})
	}
}

// writableFile keeps what services write to a file that is sent. Tasks that run side by side get copies instead.
func (s *service) writableFile(key string, v types.ServiceVolumeConfig) {
	keeps := func(o types.ServiceConfig) bool {
		other := service{ServiceConfig: o}
		d := other.deploy()
		return other.single() && d.Labels[label.Volume] != "anywhere" && (d.UpdateConfig == nil || d.UpdateConfig.Order != "start-first")
	}
	writes := func(o types.ServiceConfig) bool {
		return keeps(o) && slices.ContainsFunc(o.Volumes, func(m types.ServiceVolumeConfig) bool { return m.Source == v.Source && !m.ReadOnly })
	}
	shown, target := s.p.shown(v.Source), path.Join(label.WritableFiles, v.Target)
	switch name := s.p.nameFor(shown); {
	case slices.ContainsFunc(s.p.written, writes) && (v.ReadOnly || keeps(s.ServiceConfig)):
		add(&s.p.Volumes, name, types.VolumeConfig{Labels: types.Labels{label.Directory: shown}})
		s.Volumes = append(s.Volumes, types.ServiceVolumeConfig{Type: types.VolumeTypeVolume, Source: name, Target: target, ReadOnly: v.ReadOnly})
		s.note(key, "what services write to %s is in the volume %s_%s, and they stay with it: if they only read it, add :ro", shown, s.p.Name, name)
	case !v.ReadOnly:
		s.Tmpfs = append(s.Tmpfs, target+":ro")
		s.note(key, "each task gets its own copy of %s, and what it writes there is LOST with it: add :ro, or use a volume", shown)
	}
}

func (s *service) directoryVolume(key, dir, target string, readOnly bool) {
	name, shown := s.p.directories[dir], s.p.shown(dir)
	written := slices.ContainsFunc(s.p.writable, func(outer string) bool { _, inside := below(outer, dir); return inside })
	if !written && slices.ContainsFunc(s.Volumes, func(v types.ServiceVolumeConfig) bool { return strings.HasPrefix(v.Target, target+"/") }) {
		s.Tmpfs = append(s.Tmpfs, target+":ro,mode=755") // the engine cannot create the inner mount points in a read-only volume
		return
	}
	add(&s.p.Volumes, name, types.VolumeConfig{Labels: types.Labels{label.Directory: shown}})
	// A writer lets the engine copy from the image, which also gives the volume the owner that the image expects.
	s.Volumes = append(s.Volumes, types.ServiceVolumeConfig{
		Type: types.VolumeTypeVolume, Source: name, Target: target, ReadOnly: readOnly, Volume: &types.ServiceVolumeVolume{NoCopy: readOnly},
	})
	s.note(key, "%s is the volume %s_%s in the cluster", shown, s.p.Name, name)
}

// mounted reports whether the service already has something at a path.
func (s *service) mounted(target string) bool {
	return slices.ContainsFunc(s.Volumes, func(v types.ServiceVolumeConfig) bool { return path.Clean(v.Target) == target }) ||
		slices.ContainsFunc(s.Tmpfs, func(entry string) bool { return path.Clean(strings.Split(entry, ":")[0]) == target }) ||
		slices.ContainsFunc(s.Configs, func(c types.ServiceConfigObjConfig) bool { return c.Target == target }) ||
		slices.ContainsFunc(s.Secrets, func(c types.ServiceSecretConfig) bool { return c.Target == target })
}
