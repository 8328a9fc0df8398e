// Package compose loads Compose files for `meshctl stack`, and passes them to Docker's command in format 3.x.
//
// It needs two loaders. Docker's comes first, so that a file means the same as for `docker stack`: compose-go merges several files
// by other rules, ends a command at "&&", and does not expand ports such as 8000-8002:80. compose-go reads the files that need
// the Compose Specification.
//
// This package is internal to meshd. Other modules should not import it.
package compose

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
	dockerloader "github.com/docker/cli/cli/compose/loader"
	"github.com/docker/cli/cli/compose/schema"
	dockertypes "github.com/docker/cli/cli/compose/types"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/input"
)

// composeSource contains the Compose files of one command.
type composeSource struct {
	names []string // "-" is stdin
	stack string
	raw   bool // do not substitute variables
	dir   string
	env   types.Mapping
	texts []*composeText
	// included contains the Compose files that the files above refer to.
	included []*composeText
	// files caches the other files by path, because a pipe can be read only once.
	files map[string]func() ([]byte, error)
	// dockerErr is the error of Docker's loader.
	dockerErr error
	// fallback says why the other loader has read the files, or is nil.
	fallback error
}

// read reads all files. If there are none, Docker's command reports the error.
func (s *composeSource) read(stdin io.Reader) error {
	first := "."
	if len(s.names) > 0 && s.names[0] != "-" {
		first = filepath.Dir(s.names[0])
	}
	var err error
	if s.dir, err = filepath.Abs(first); err != nil {
		return err
	}
	s.env = environ()
	for _, name := range s.names {
		var data []byte
		if name == "-" {
			data, err = input.ReadAtMost(stdin, "the standard input", input.MaxFile)
		} else {
			data, err = input.ReadFile(name)
		}
		if err != nil {
			return err
		}
		text, err := newComposeText(name, data)
		if err != nil {
			return err
		}
		s.texts = append(s.texts, text)
	}
	return nil
}

// load loads the files with Docker's loader. Only if that fails, it uses the loader of the
// Compose Specification.
func (s *composeSource) load(ctx context.Context) (*stackConfig, error) {
	r, err := s.loadWithDocker()
	if err == nil {
		if err := r.restrictPorts(); err != nil {
			return nil, errors.Join(err, r.close())
		}
		return r, nil
	}
	if s.fallback = err; !errors.Is(err, errLosesKeys) {
		s.dockerErr = err
	}
	return s.convertProject(ctx)
}

// loadWithDocker returns the stack as loaded by Docker's loader.
func (s *composeSource) loadWithDocker() (_ *stackConfig, err error) {
	r := s.newStackConfig()
	defer func() {
		if err != nil {
			err = errors.Join(err, r.close())
		}
	}()
	details := dockertypes.ConfigDetails{WorkingDir: s.dir, Environment: environ()}
	for _, text := range s.texts {
		config, err := dockerloader.ParseYAML(text.text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", text.name, err)
		}
		if losesKeys(config) {
			return nil, errLosesKeys
		}
		if err := cmp.Or(s.keepAddresses(config), r.decodeEnvFiles(config, s.resolve)); err != nil {
			return nil, err
		}
		details.ConfigFiles = append(details.ConfigFiles, dockertypes.ConfigFile{Filename: text.name, Config: config})
	}
	details.Version = schema.Version(details.ConfigFiles[0].Config)
	config, err := dockerloader.Load(details, func(o *dockerloader.Options) { o.SkipInterpolation = s.raw })
	if err != nil {
		return nil, err
	}
	if r.config, err = toMap(config); err != nil {
		return nil, err
	}
	for _, service := range services(r.config) {
		removeDuplicates(service)
	}
	for _, service := range config.Services {
		if err := r.addService(types.ServiceConfig{Name: service.Name, ContainerSpec: types.ContainerSpec{
			SecurityOpt: service.SecurityOpt, Tmpfs: types.StringList(service.Tmpfs)}}); err != nil {
			return nil, err
		}
	}
	for kind, all := range map[string]map[string]any{"secrets": mapAt(r.config, "secrets"), "configs": mapAt(r.config, "configs")} {
		for name := range all {
			file, _ := mapAt(all, name)["file"].(string)
			if err := r.useMemoryFile(kind, name, types.FileObjectConfig{File: file}); err != nil {
				return nil, err
			}
		}
	}
	for _, file := range details.ConfigFiles {
		r.keepBuilds(file.Config)
		r.prune(file.Config)
	}
	return r, nil
}

// removeDuplicates removes repeated list items. Docker's loader concatenates the lists of several
// files and then rejects its own output.
func removeDuplicates(service map[string]any) {
	for key, value := range service {
		list, ok := value.([]any)
		if !ok || key == "command" || key == "entrypoint" {
			continue
		}
		var once []any
		seen := map[string]bool{} // a port range is a list with thousands of items
		for _, one := range list {
			text, err := json.Marshal(one)
			if err == nil && seen[string(text)] {
				continue
			}
			seen[string(text)] = true
			once = append(once, one)
		}
		service[key] = once
	}
	for name := range mapAt(service, "networks") {
		removeDuplicates(mapAt(service, "networks", name))
	}
}

// errLosesKeys means that the other loader has to be used.
var errLosesKeys = errors.New("a part of the file is dropped by Docker's loader")

// losesKeys reports whether a file has a key that Docker's loader accepts but drops.
func losesKeys(config map[string]any) bool {
	for _, service := range services(config) {
		if _, ok := service["oom_score_adj"]; ok || hasDetails(service) {
			return true
		}
	}
	return false
}

// isVersion3 reports whether the first file declares version 3.x. Then the error of Docker's
// loader is more helpful.
func (s *composeSource) isVersion3() bool {
	config, err := dockerloader.ParseYAML(s.texts[0].text)
	version, _ := config["version"].(string)
	return err == nil && strings.HasPrefix(version, "3")
}

// details returns the input of compose-go's loader.
func (s *composeSource) details() types.ConfigDetails {
	details := types.ConfigDetails{WorkingDir: s.dir, Environment: s.env.Clone()}
	for _, text := range s.texts {
		details.ConfigFiles = append(details.ConfigFiles, types.ConfigFile{Filename: text.name, Content: text.text})
	}
	return details
}

// project loads the files according to the Compose Specification.
func (s *composeSource) project(ctx context.Context, more ...func(*loader.Options)) (*types.Project, error) {
	p, err := loadProject(ctx, s.details(), func(o *loader.Options) {
		o.SetProjectName(loader.NormalizeProjectName("stack"+s.stack), true)
		o.SkipNormalization, o.SkipInterpolation = true, s.raw // Swarm chooses its own defaults
		o.SkipConsistencyCheck = true                          // it checks requirements that only Compose has
		o.ResolvePaths = true
		o.SkipResolveEnvironment = true // Docker's loader does it, with its own rules for env_file
		o.SkipResolveLabels = true      // it reads only UTF-8
		o.SkipDefaultValues = true
		o.ResourceLoaders = []loader.ResourceLoader{&includes{source: s, uses: map[string]int{}}}
		for _, change := range more {
			change(o)
		}
	})
	if err != nil && s.dockerErr != nil && (s.isVersion3() || errors.Is(err, errWrongType)) {
		return nil, s.dockerErr
	}
	if err != nil {
		return nil, err
	}
	return p, s.addLabels(p)
}

// errWrongType is less specific than the error of Docker's loader.
var errWrongType = errors.New("a value has a wrong type")

// loadProject calls the library's loader, which panics for some values of a wrong type.
func loadProject(ctx context.Context, details types.ConfigDetails, options func(*loader.Options)) (p *types.Project, err error) {
	defer catchWrongType(details.ConfigFiles[0].Filename, &err)
	return loader.LoadWithContext(ctx, details, options)
}

func catchWrongType(file string, err *error) {
	if wrong := recover(); wrong != nil {
		*err = fmt.Errorf("%s: %w: %v", file, errWrongType, wrong)
	}
}

// stackConfig is a Compose project in the version 3.x format.
type stackConfig struct {
	config map[string]any
	// ignored lists the keys that Swarm does not support.
	ignored []string
	// notes has the messages of "compose up". Each begins with the path of a key.
	notes []string
	// differences lists what Compose would do otherwise.
	differences []string
	// boundOnHost lists the services that have a port in mode host with an address.
	boundOnHost []string
	additions   additions
	source      *composeSource
	memoryFiles []io.Closer
	// origins maps the paths of memory files to the original text in the Compose file.
	origins map[string]string
}

// convertProject loads the files according to the Compose Specification and converts them to
// version 3.x.
func (s *composeSource) convertProject(ctx context.Context) (*stackConfig, error) {
	p, err := s.project(ctx)
	if err != nil {
		return nil, err
	}
	r := s.newStackConfig()
	if err := r.fill(p); err != nil {
		return nil, errors.Join(err, r.close())
	}
	return r, nil
}

// fill sets the configuration to a project in version 3.x.
func (r *stackConfig) fill(p *types.Project) error {
	text, err := flowYAML(p)
	if err := cmp.Or(err, r.source.checkDates(text)); err != nil {
		return err
	}
	if r.config, err = dockerloader.ParseYAML(text); err != nil {
		return err
	}
	delete(r.config, "name") // the stack's name is an argument of the command
	r.config["version"] = "3.13"
	if err := r.convert(p); err != nil {
		return err
	}
	err = cmp.Or(r.restrictPorts(), r.decodeEnvFiles(r.config, strings.Clone))
	r.prune(r.config)
	return err
}

func (s *composeSource) newStackConfig() *stackConfig {
	return &stackConfig{
		source:    s,
		origins:   map[string]string{},
		additions: additions{map[string]func(*swarm.ServiceSpec){}, map[string]func(*client.NetworkCreateOptions){}},
	}
}

// services returns the services of a configuration by name.
func services(config map[string]any) map[string]map[string]any {
	all := map[string]map[string]any{}
	named, _ := config["services"].(map[string]any)
	for name, service := range named {
		if service, ok := service.(map[string]any); ok {
			all[name] = service
		}
	}
	return all
}

// yaml returns the configuration as input for Docker's loader. With escaped set, dollar signs are
// escaped, because the loader substitutes variables again.
func (r *stackConfig) yaml(escaped bool) ([]byte, error) {
	if escaped {
		r.config = escape(r.config).(map[string]any)
	}
	return flowYAML(r.config)
}

func escape(value any) any {
	switch v := value.(type) {
	case string:
		return strings.ReplaceAll(v, "$", "$$")
	case []any:
		for i := range v {
			v[i] = escape(v[i])
		}
	case map[string]any:
		for key := range v {
			v[key] = escape(v[key])
		}
	}
	return value
}

// close removes the files in memory.
func (r *stackConfig) close() error {
	var errs []error
	for _, f := range r.memoryFiles {
		errs = append(errs, f.Close())
	}
	return errors.Join(errs...)
}

// restoreOrigins replaces the paths of memory files with the original text.
func (r *stackConfig) restoreOrigins(text string) string {
	for path, origin := range r.origins {
		text = strings.ReplaceAll(text, path+"\n", origin+"\n")
	}
	return text
}

// errUnsupported returns the error for a value that version 3.x cannot express.
func errUnsupported(service, key string, value any) error {
	return fmt.Errorf("services.%s.%s: Swarm does not support %v", service, key, value)
}
