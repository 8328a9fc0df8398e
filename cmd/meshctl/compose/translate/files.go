package translate

import (
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
	"runtime"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/meshd/meshd/orchestrator/limits"
)

// Each file travels as a config or a secret. A directory is a read-only tmpfs that hides the files of the image, with its files mounted in it.

// maxFiles limits the files and directories that travel with a service.
const maxFiles = 500

const tooMuch = "copy it into the image, or use a named volume and fill it with `meshctl volume import`"

// Files that match these become secrets, whose data the API never returns.
var (
	secretName = regexp.MustCompile(`(?i)secret|passw|userlist|credential|token|^~|\.env\b|(\b|_)key(s|file|tab|store)?\b|\.(p12|pfx|jks|acl)$`)
	secretText = regexp.MustCompile(`(?i)PRIVATE KEY|requirepass|identified by|password\s+['"]|://[^/\s:]*:[^/\s]+@|(pass|secret|token|(api|private|access)[_-]?key)\w*['"]?\s*[:=>,]`)
	numericIDs = regexp.MustCompile(`^(\d+)(?::(\d+))?$`)
)

// parcel is a file or a directory that travels.
type parcel struct {
	key, source, target string
	secret              bool
	// closed has the permissions of those who cannot enter a directory above the file. Directories themselves arrive open.
	closed fs.FileMode
}

// enclosed is a file without some of its permissions.
type enclosed struct {
	fs.FileInfo
	closed fs.FileMode
}

// Mode implements fs.FileInfo.
func (e enclosed) Mode() fs.FileMode { return e.FileInfo.Mode() &^ e.closed }

func (s *service) send(c parcel) {
	if err := s.sendPart(c, "."); err != nil {
		s.refuse(c.key, "%v", err)
	}
}

// sendPart adds what is at a relative path in a parcel.
func (s *service) sendPart(c parcel, part string) error {
	source, target, shown := filepath.Join(c.source, part), path.Join(c.target, part), path.Join(s.p.shown(c.source), part)
	info, err := s.p.disk.Stat(source)
	switch s.files++; {
	case err != nil:
		return err
	case s.files > maxFiles:
		return fmt.Errorf("with %s, more than %d files would travel with the service: %s", s.p.shown(c.source), maxFiles, tooMuch)
	case info.Mode().IsRegular():
		return s.sendFile(parcel{source: source, target: target, secret: c.secret, closed: c.closed}, shown, info)
	case !info.IsDir():
		return fmt.Errorf("%s is a socket, a pipe or a device, and cannot travel: mount an absolute path of the node", shown)
	}
	entries, err := s.p.disk.ReadDir(source)
	if err != nil {
		return err
	}
	if part == "." || len(entries) == 0 {
		s.Tmpfs = append(s.Tmpfs, target+":ro,mode=755")
	}
	for _, class := range []fs.FileMode{0o070, 0o007} {
		if info.Mode()&class&0o111 == 0 {
			c.closed |= class
		}
	}
	for _, e := range entries {
		switch next := path.Join(part, e.Name()); {
		case s.mounted(path.Join(c.target, next)):
		case e.Type() == fs.ModeSymlink && !s.p.disk.leadsInto(c.source, filepath.Join(c.source, next)):
			s.note(c.key, "the link %s/%s is left out: only links to other parts of the directory travel, as copies", shown, e.Name())
		default:
			if err := s.sendPart(c, next); err != nil {
				return err
			}
		}
	}
	return nil
}

// leadsInto reports whether a link leads to something in a directory, other than its own parents. A container could not follow it to
// other files of this machine.
func (d Disk) leadsInto(dir, link string) bool {
	dir, _ = d.EvalSymlinks(dir)                    // it was just read
	parent, _ := d.EvalSymlinks(filepath.Dir(link)) // likewise
	end, err := d.EvalSymlinks(link)
	_, inside := below(dir, end)
	_, loops := below(end, parent)
	return err == nil && inside && !loops
}

func (s *service) sendFile(c parcel, shown string, info fs.FileInfo) error {
	if info.Size() > limits.Config {
		return fmt.Errorf("%s is larger than the %d KiB that can travel in one file: %s", shown, limits.Config>>10, tooMuch)
	}
	data, err := s.p.disk.ReadFile(c.source)
	if err != nil {
		return err
	}
	if s.bytes += len(data); s.bytes > limits.TaskFiles {
		return fmt.Errorf("with %s, more than %d MiB would travel with the service: %s", shown, limits.TaskFiles>>20, tooMuch)
	}
	ref := types.FileReferenceConfig{Source: s.p.nameFor(shown), Target: c.target}
	info = enclosed{info, c.closed}
	s.setAccess(&ref, info, runtime.GOOS)
	switch secret := c.secret || info.Mode()&0o004 == 0 || secretName.MatchString(shown) || secretText.Match(data); {
	case len(data) == 0: // a config cannot be empty, but the result of its template can
		ref.Source = s.p.nameFor("/empty")
		add(&s.p.Configs, ref.Source, types.ConfigObjConfig{Content: `{{""}}`, TemplateDriver: "golang"})
	case secret && len(data) > limits.Secret:
		return fmt.Errorf("%s seems to be confidential, and is larger than the %d KiB of a secret: %s", shown, limits.Secret>>10, tooMuch)
	case secret:
		add(&s.p.Secrets, ref.Source, types.SecretConfig{File: c.source})
		s.Secrets = append(s.Secrets, types.ServiceSecretConfig(ref))
		return nil
	default:
		add(&s.p.Configs, ref.Source, types.ConfigObjConfig{File: c.source})
	}
	s.Configs = append(s.Configs, types.ServiceConfigObjConfig(ref))
	return nil
}

// setAccess sets the mode and the owner with which a process can do what it could with a bind mount on a system.
func (s *service) setAccess(ref *types.FileReferenceConfig, info fs.FileInfo, system string) {
	mode := types.FileMode(info.Mode().Perm())
	rights := mode >> 6 & 0o5 // of the owner, to read and to execute
	switch ids := numericIDs.FindStringSubmatch(s.User); {
	case system == "windows": // it has no modes, and any file may be a script
		mode = 0o755
	case mode&rights == rights: // the owner does not matter, so a deploy by another user changes nothing
	case ids != nil:
		ref.UID, ref.GID = ids[1], ids[2]
	case system == "darwin": // Docker Desktop treats each user of a container as the owner
		mode |= rights<<3 | rights
	default:
		ref.UID, ref.GID = ownerOf(info)
	}
	ref.Mode = &mode
}
