package translate

import (
	"cmp"
	"fmt"
	"path"
	"runtime"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// fileObjects treats the project's own secrets and configs like the bind mounts that they are in Compose.
func (s *service) fileObjects() {
	secrets, configs := s.Secrets, s.Configs
	s.Secrets, s.Configs = nil, nil
	for i, ref := range secrets {
		c := parcel{key: fmt.Sprint("secrets.", i), source: s.p.Secrets[ref.Source].File, target: "/run/secrets", secret: true}
		if s.keepObject(c, (*types.FileReferenceConfig)(&ref)) {
			s.Secrets = append(s.Secrets, ref)
		}
	}
	for i, ref := range configs {
		c := parcel{key: fmt.Sprint("configs.", i), source: s.p.Configs[ref.Source].File, target: "/"}
		if s.keepObject(c, (*types.FileReferenceConfig)(&ref)) {
			s.Configs = append(s.Configs, ref)
		}
	}
}

// keepObject reports whether a secret or a config can stay one. Otherwise it sends its files. c.target is the default directory.
func (s *service) keepObject(c parcel, ref *types.FileReferenceConfig) bool {
	switch info, err := s.p.disk.Stat(c.source); {
	case err != nil: // it has no file, or the deploy reports the error
	case info.IsDir() || info.Mode().IsRegular() && info.Size() == 0:
		if c.target = path.Join(c.target, cmp.Or(ref.Target, ref.Source)); strings.HasPrefix(ref.Target, "/") {
			c.target = ref.Target
		}
		s.send(c)
		return false
	case info.Mode().IsRegular() && ref.Mode == nil && ref.UID+ref.GID == "":
		s.setAccess(ref, info, runtime.GOOS)
	}
	return true
}
