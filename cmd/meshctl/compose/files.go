package compose

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/meshd/meshd/cmd/meshctl/input"
)

// readNamed reads a file that a Compose file refers to.
func (s *composeSource) readNamed(path string) ([]byte, error) {
	path = within(s.dir, path)
	if s.files == nil {
		s.files = map[string]func() ([]byte, error){}
	}
	if s.files[path] == nil {
		s.files[path] = sync.OnceValues(func() ([]byte, error) { return input.ReadFile(path) })
	}
	return s.files[path]()
}

// addLabels adds the labels in label files to each service. The result is the same as that of
// compose-go.
func (s *composeSource) addLabels(p *types.Project) error {
	for name, service := range p.Services {
		labels := types.Mapping{}
		for _, file := range service.LabelFiles {
			found := types.Mapping{}
			data, err := s.readNamed(file)
			if err == nil {
				data, err = input.DecodeText(file, data)
			}
			if err == nil {
				err = s.expansion.parseDotEnv(file, data, found, labels.Resolve)
			}
			if err != nil {
				return fmt.Errorf("services.%s.label_file: %w", name, err)
			}
			maps.Copy(labels, found)
		}
		if maps.Copy(labels, service.Labels); len(labels) > 0 {
			service.Labels = types.Labels(labels)
			p.Services[name] = service
		}
	}
	return nil
}

// resolve returns the absolute path of a file that a Compose file refers to.
func (s *composeSource) resolve(file string) string {
	if full, err := template.SubstituteWithOptions(file, os.LookupEnv, template.WithoutLogging); err == nil {
		file = full
	}
	return within(s.dir, expandHome(file))
}

func expandHome(file string) string {
	if home, err := os.UserHomeDir(); err == nil && (file == "~" || strings.HasPrefix(file, "~/")) {
		return home + file[1:]
	}
	return file
}

// within returns the path of a file relative to a directory.
func within(dir, file string) string {
	if filepath.IsAbs(file) {
		return file
	}
	return filepath.Join(dir, file)
}
