package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/sirupsen/logrus" //nolint:depguard // compose-go logs with it
	"go.yaml.in/yaml/v3"
)

// includeCheck follows include and extends before compose-go does, because compose-go has no
// limits for files, variables and cycles. It has to find the same files as ApplyInclude and
// ApplyExtends in compose-go.
type includeCheck struct {
	source *composeSource
	top    fileContext
	seen   map[fileContext]bool
	// sizes has the size of each service, by file and name.
	sizes map[string]map[string]serviceSize
}

// fileContext is a Compose file and the context in which it is read.
type fileContext struct {
	file string
	// root is the directory for the Compose files that it refers to.
	root string
	// dir is the directory for other files. In an included file, compose-go uses a path relative
	// to the working directory.
	dir string
	// env contains the variables. Contexts with the same variables share it.
	env *types.Mapping
	// extended is set if only services are read from the file.
	extended bool
}

func newIncludeCheck(s *composeSource) includeCheck {
	env := types.Mapping(environ())
	env[consts.ComposeProjectName] = s.projectName()
	return includeCheck{s, fileContext{root: s.dir, dir: s.dir, env: &env}, map[fileContext]bool{}, map[string]map[string]serviceSize{}}
}

// stack checks a Compose file of the command.
func (c includeCheck) stack(text *composeText) error {
	level := logrus.GetLevel()
	logrus.SetLevel(logrus.PanicLevel) // compose-go would log warnings twice
	defer logrus.SetLevel(level)
	in := c.top
	in.file = text.name
	return c.check(text.text, in, nil)
}

// check checks the size of a Compose file's values and the Compose files that it refers to.
// Invalid YAML is ignored, because the loaders return better errors.
func (c includeCheck) check(text []byte, in fileContext, parents []string) error {
	parents = append(slices.Clone(parents), in.file)
	for dec := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var document any
		if dec.Decode(&document) != nil {
			return nil
		}
		if subtractSize(document, maxExpanded, 0) < 0 {
			return fmt.Errorf("%s: its aliases expand it to more than %d MiB", in.file, maxExpanded>>20)
		}
		config, _ := document.(map[string]any)
		if includes, _ := config["include"].([]any); !in.extended {
			for _, one := range includes {
				if err := c.include(one, in, parents); err != nil {
					return fmt.Errorf("%s: %w", in.file, err)
				}
			}
		}
		for _, kind := range []string{"services", "jobs"} {
			for name := range mapAt(config, kind) {
				file, ok := mapAt(config, kind, name, "extends")["file"].(string)
				if !ok {
					continue
				}
				file = c.extendedFile(file, in)
				base := fileContext{file: file, root: filepath.Dir(file), dir: in.dir, env: in.env, extended: true}
				if err := c.follow(base, parents); err != nil {
					return fmt.Errorf("%s: %w", in.file, err)
				}
			}
		}
		if err := c.checkServices(config, in); err != nil {
			return fmt.Errorf("%s: %w", in.file, err)
		}
	}
}

// extendedFile returns the path of a file with a service that is extended.
func (c includeCheck) extendedFile(file string, in fileContext) string {
	if file = c.text(file, in); in.extended {
		file = expandHome(file)
	}
	return within(in.root, file)
}

// text substitutes variables.
func (c includeCheck) text(text string, in fileContext) string {
	if c.source.raw {
		return text
	}
	full, err := template.SubstituteWithOptions(text, c.source.namedFiles.lookup(*in.env), template.WithoutLogging)
	if err != nil {
		return text // the loader returns the error
	}
	return full
}

// include checks an entry of `include`.
func (c includeCheck) include(entry any, in fileContext, parents []string) error {
	if path, ok := entry.(string); ok {
		entry = map[string]any{"path": path}
	}
	var r types.IncludeConfig
	if loader.Transform(entry, &r) != nil {
		return nil // the loader returns a better error
	}
	for i := range r.Path {
		r.Path[i] = within(in.root, c.text(r.Path[i], in))
	}
	below := fileContext{root: c.text(r.ProjectDirectory, in)}
	switch {
	case len(r.Path) == 0:
	case below.root == "":
		below.root = filepath.Dir(r.Path[0])
		below.dir = relative(in.root, below.root)
	case filepath.IsAbs(below.root):
		below.dir = below.root
	default:
		below.dir = relative(in.root, folder(filepath.Join(in.root, below.root)))
		below.root = filepath.Join(in.dir, below.root)
	}
	for i := range r.EnvFile {
		if r.EnvFile[i] = c.text(r.EnvFile[i], in); r.EnvFile[i] != os.DevNull {
			r.EnvFile[i] = within(in.dir, r.EnvFile[i])
		}
	}
	if len(r.EnvFile) == 0 {
		file := filepath.Join(below.root, ".env")
		if info, err := os.Stat(file); err == nil && !info.IsDir() {
			r.EnvFile = []string{file}
		}
	}
	var err error
	if below.env, err = c.environment(r.EnvFile, in.env); err != nil {
		return err
	}
	for _, file := range r.Path {
		if slices.Contains(parents, file) {
			return fmt.Errorf("%s includes itself", file)
		}
		below.file = file
		if err := c.follow(below, parents); err != nil {
			return err
		}
	}
	return nil
}

// folder returns the directory of a file, or the path itself if it is a directory.
func folder(path string) string {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return path
	}
	return filepath.Dir(path)
}

func relative(root, path string) string {
	if rel, err := filepath.Rel(root, path); err == nil {
		return rel
	}
	return path
}

// includeSize is the minimum size that is counted for an include, in bytes. Twenty files that
// each include the next one twice, with different variables, result in a million includes.
const includeSize = 128 << 10

// environment returns the variables for an included file: those of the including file, followed
// by those in env files.
func (c includeCheck) environment(files []string, outer *types.Mapping) (*types.Mapping, error) {
	found := types.Mapping{}
	for _, file := range files {
		if file == os.DevNull {
			continue
		}
		if isPipe(file) {
			return nil, fmt.Errorf("%s is a pipe, the variables of an include have to be in a file", file)
		}
		data, err := c.source.namedFiles.read(file)
		if errors.Is(err, fs.ErrNotExist) {
			return outer, nil // the loader returns the error
		}
		if err == nil {
			_, err = decodeText(file, data)
		}
		if err == nil {
			err = c.source.namedFiles.variables(file, data, *outer, found)
		}
		if err != nil {
			return nil, err
		}
	}
	size := includeSize
	for _, some := range []types.Mapping{*outer, found} {
		for name, value := range some {
			size += len(name) + len(value)
		}
	}
	if err := c.source.namedFiles.use(size); err != nil { // each include has its own copy
		return nil, err
	}
	maps.DeleteFunc(found, func(name, _ string) bool { _, ok := (*outer)[name]; return ok })
	if len(found) == 0 {
		return outer, nil
	}
	env := outer.Clone().Merge(found)
	return &env, nil
}

// follow checks a Compose file that another one refers to.
func (c includeCheck) follow(in fileContext, parents []string) error {
	if err := checkFile(in.file); err != nil || c.seen[in] {
		return err
	}
	c.seen[in] = true
	if info, err := os.Stat(in.file); err != nil || !info.Mode().IsRegular() {
		return nil //nolint:nilerr // left to the loader, because a pipe can be read only once
	}
	text, err := c.source.namedFiles.read(in.file)
	if err != nil {
		return err
	}
	other, err := newComposeText(in.file, text)
	if err != nil {
		return err
	}
	if len(other.dates) > 0 {
		date := other.dates[0]
		return fmt.Errorf("%s:%d: quote the date %s, otherwise a time is added to it", in.file, date.Line, date.Value)
	}
	if !slices.ContainsFunc(c.source.included, func(o *composeText) bool { return o.name == in.file }) {
		c.source.included = append(c.source.included, other)
	}
	return c.check(other.text, in, parents)
}
