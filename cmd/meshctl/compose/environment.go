package compose

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/cli/pkg/kvfile"

	"github.com/meshd/meshd/cmd/meshctl/input"
)

// Formats of env_file. Both accept all encodings of input.DecodeText.
const (
	dotEnvFormat = "dotenv"
	rawFormat    = "raw"
)

// resolving is the source whose files the registered formats read. The library passes them no context.
var resolving struct {
	sync.Mutex
	source *composeSource
}

var registerFormats = sync.OnceFunc(func() {
	for _, format := range []string{dotEnvFormat, rawFormat} {
		dotenv.RegisterFormat(format, func(r io.Reader, name string, vars map[string]string, lookup func(string) (string, bool)) error {
			data, err := input.ReadAtMost(r, name, input.MaxFile)
			if err != nil {
				return err
			}
			return resolving.source.parseVariables(format, name, data, vars, lookup)
		})
	}
})

// parseVariables adds the variables of a file to vars.
func (s *composeSource) parseVariables(format, name string, data []byte, vars types.Mapping, lookup func(string) (string, bool)) error {
	text, err := input.DecodeText(name, data)
	if err != nil {
		return err
	}
	text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")) // also within quotes
	if format == dotEnvFormat {
		return s.expansion.parseDotEnv(name, text, vars, lookup)
	}
	if err := s.expansion.add(name, len(text)); err != nil {
		return err
	}
	lines, err := kvfile.ParseFromReader(bytes.NewReader(text), lookup)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	maps.Copy(vars, types.NewMapping(lines))
	return nil
}

// readDotEnv is like cli.WithDotEnv, which reads only UTF-8.
func (s *composeSource) readDotEnv(o *cli.ProjectOptions) error {
	vars := types.Mapping{}
	for _, file := range o.EnvFiles {
		data, err := s.readNamed(file)
		if err != nil {
			return err
		}
		if err := s.parseVariables(dotEnvFormat, file, data, vars, o.Environment.Resolve); err != nil {
			return err
		}
	}
	o.Environment.Merge(vars)
	s.expansion.define(vars)
	return nil
}

// resolveFiles returns the project with the contents of env_file and label_file.
func (s *composeSource) resolveFiles(p *types.Project) (*types.Project, error) {
	registerFormats()
	setFormat := func(files []types.EnvFile) {
		for i := range files {
			files[i].Format = cmp.Or(files[i].Format, dotEnvFormat)
		}
	}
	for _, service := range p.Services {
		setFormat(service.EnvFiles)
		for _, step := range service.PreStart {
			setFormat(step.EnvFiles)
		}
	}
	if err := s.addLabels(p); err != nil {
		return nil, s.addLocation(err)
	}
	resolving.Lock()
	defer resolving.Unlock()
	resolving.source = s
	return p.WithServicesEnvironmentResolved(true)
}

// onlyInDotEnv returns the variables that the files use and the environment lacks, and that Compose would take from .env.
func (s *composeSource) onlyInDotEnv() (names []string) {
	path := filepath.Join(s.dir, ".env")
	if info, err := os.Stat(path); s.raw || err != nil || !info.Mode().IsRegular() { // a password manager may put a pipe there
		return nil
	}
	data, _ := input.ReadFile(path) // then Compose fails too
	data, _ = input.DecodeText(path, data)
	defined := map[string]string{}
	_ = new(expansion).parseDotEnv(path, data, defined, func(string) (string, bool) { return "", true })
	for _, text := range s.texts {
		var values map[string]any
		if text.root == nil || text.root.Decode(&values) != nil {
			continue
		}
		for _, name := range slices.AppendSeq(passedVariables(values), maps.Keys(template.ExtractVariables(values, nil))) {
			_, exported := os.LookupEnv(name)
			if _, found := defined[name]; found && !exported {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// passedVariables returns the variables that the services of a file list without a value.
func passedVariables(file map[string]any) (names []string) {
	for _, service := range services(file) {
		switch variables := service["environment"].(type) {
		case []any:
			for _, v := range variables {
				names = append(names, fmt.Sprint(v)) // one with a value matches no name
			}
		case map[string]any:
			for name, value := range variables {
				if value == nil {
					names = append(names, name)
				}
			}
		}
	}
	return names
}

// readEnvFiles reads the files of a stack's env_file by Docker's rules. It returns their variables, and the files that exist.
func (s *composeSource) readEnvFiles(files []types.EnvFile, resolve func(string) string) (_ types.Mapping, found []types.EnvFile, _ error) {
	variables := types.Mapping{}
	for _, file := range files {
		path := resolve(file.Path)
		text, err := s.readNamed(path)
		if errors.Is(err, fs.ErrNotExist) && !bool(file.Required) {
			continue
		}
		if err == nil {
			text, err = input.DecodeText(path, text)
		}
		if err := cmp.Or(err, s.expansion.add(path, len(text))); err != nil {
			return nil, nil, err
		}
		s.compareEnvFile(path, text)
		for i, line := range bytes.Split(text, []byte("\n")) {
			entry, err := kvfile.ParseFromReader(bytes.NewReader(line), s.env.Resolve)
			if err != nil {
				return nil, nil, fmt.Errorf(`%s:%d: %w; "meshctl compose up" reads the syntax of Compose`, path, i+1, err)
			}
			maps.Copy(variables, types.NewMapping(entry))
		}
		found = append(found, file)
	}
	return variables, found, nil
}

// resolveAsDocker completes the variables of a stack's services. As in Docker's loader, an empty one gets its value from the environment.
func (s *composeSource) resolveAsDocker(p *types.Project) error {
	for name, service := range p.Services {
		variables, found, err := s.readEnvFiles(service.EnvFiles, strings.Clone)
		if err != nil {
			return fmt.Errorf("services.%s.env_file: %w", name, err)
		}
		service.EnvFiles, service.Environment = found, variables.ToMappingWithEquals().OverrideBy(service.Environment)
		for key, value := range service.Environment {
			if outer, set := s.env[key]; set && (value == nil || *value == "") {
				service.Environment[key] = &outer
			}
		}
		p.Services[name] = service
	}
	return nil
}
