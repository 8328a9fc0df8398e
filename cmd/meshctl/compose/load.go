// Package compose loads Compose files and builds their images. It also implements "meshctl stack deploy" and "meshctl stack config".
// Package composecmd implements "meshctl compose".
//
// The package uses two loaders. It tries Docker's loader first, so that a file means the same as for "docker stack". The other loader,
// compose-go, reads the files that need the Compose Specification. It cannot replace Docker's, because it merges several files by other
// rules, ends a command at "&&", and does not expand ports such as 8000-8002:80.
package compose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
	dockerloader "github.com/docker/cli/cli/compose/loader"
	"github.com/mattn/go-shellwords"

	"github.com/meshd/meshd/cmd/meshctl/compose/specs"
	"github.com/meshd/meshd/cmd/meshctl/input"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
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
	// differences lists what Compose would read otherwise.
	differences []string
	expansion   expansion
	// fallback says why the other loader has read the files, or is nil.
	fallback error
}

// read reads all files.
func (s *composeSource) read(stdin io.Reader) error {
	if len(s.names) == 0 {
		return errors.New("specify a Compose file (with --compose-file)")
	}
	first := "."
	if s.names[0] != "-" {
		first = filepath.Dir(s.names[0])
	}
	var err error
	if s.dir, err = filepath.Abs(first); err != nil {
		return err
	}
	s.env = types.NewMapping(os.Environ())
	s.expansion.define(s.env)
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
		if err := s.expansion.addYAML(text); err != nil {
			return err
		}
		s.texts = append(s.texts, text)
	}
	return nil
}

// load reads the files of a stack with Docker's loader. Only if that fails, it uses the loader of the Compose Specification.
func (s *composeSource) load(ctx context.Context, stdin io.Reader) (*specs.Stack, error) {
	if err := s.read(stdin); err != nil {
		return nil, err
	}
	if names := s.onlyInDotEnv(); len(names) > 0 { // a password would be empty
		return nil, fmt.Errorf(`a stack does not read .env: export %s, or use "meshctl compose up"`,
			terminal.Printable(strings.Join(names, ", ")))
	}
	stack, err := s.loadFormat3()
	if s.fallback != nil {
		stack, err = s.loadSpecification(ctx)
	}
	return stack, s.addLocation(err)
}

func (s *composeSource) loadSpecification(ctx context.Context) (*specs.Stack, error) {
	p, err := s.project(ctx)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(s.checkDates(p), s.checkHookLines(), s.resolveAsDocker(p)); err != nil {
		return nil, err
	}
	return specs.FromProject(p)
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
		o.SkipResolveEnvironment = true // a stack has Docker's rules for env_file
		o.SkipResolveLabels = true      // it reads only UTF-8
		o.SkipDefaultValues = true
		o.ResourceLoaders = []loader.ResourceLoader{&includes{source: s, uses: map[string]int{}}}
		for _, change := range more {
			change(o)
		}
	})
	if err != nil && s.fallback != nil && !errors.Is(s.fallback, errLosesKeys) && (s.isVersion3() || errors.Is(err, errWrongType)) {
		return nil, s.fallback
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

// checkHookLines refuses a step such as "migrate && seed". compose-go would drop all but its first command, and the step would succeed.
func (s *composeSource) checkHookLines() error {
	for _, file := range s.allFiles() {
		config, _ := dockerloader.ParseYAML(file.text) // the loader reports errors
		for name, service := range services(config) {
			for _, step := range mappings(service["pre_start"]) {
				line, _ := step["command"].(string)
				parser := shellwords.NewParser()
				if _, err := parser.Parse(line); err == nil && parser.Position >= 0 {
					return fmt.Errorf("services.%s.pre_start: %q needs a shell: write sh -c '...'", name, line)
				}
			}
		}
	}
	return nil
}
