package main

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
)

// namedFiles reads the files that Compose files refer to. The total size of the files and their
// variables is limited to maxNamed bytes.
type namedFiles struct {
	// pipes caches the content of pipes, because most can be read only once, but several readers
	// need it.
	pipes     map[string]pipeContent
	bytesLeft int // negative after the limit was exceeded
}

type pipeContent struct {
	data []byte
	err  error
}

func (n *namedFiles) read(path string) ([]byte, error) {
	was, ok := n.pipes[path]
	if !ok {
		pipe := isPipe(path)
		if was.err = checkFile(path); was.err == nil {
			was.data, was.err = readFile(path)
		}
		if pipe {
			n.pipes[path] = was
		}
	}
	if was.err != nil {
		return nil, was.err
	}
	return was.data, n.use(len(was.data))
}

// check counts a file that another reader will read.
func (n *namedFiles) check(path string) error {
	if err := checkFile(path); err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil //nolint:nilerr // the reader returns a better error
	}
	return n.use(int(info.Size()))
}

func (n *namedFiles) use(size int) error {
	if n.bytesLeft < 0 || size > n.bytesLeft {
		n.bytesLeft = -1
		return fmt.Errorf("the files of the stack and their variables have more than %d MiB", maxNamed>>20)
	}
	n.bytesLeft -= size
	return nil
}

// lookup returns a function that looks up a variable in several mappings, in this order. It
// returns empty values after the limit was exceeded.
func (n *namedFiles) lookup(all ...types.Mapping) func(string) (string, bool) {
	return func(name string) (string, bool) {
		for _, some := range all {
			if value, ok := some[name]; ok {
				if n.use(len(value)) != nil {
					return "", true
				}
				return value, true
			}
		}
		return "", false
	}
}

// variables adds the variables of a file to found. Their values may refer to variables in before
// and found. Those in before take precedence.
func (n *namedFiles) variables(file string, text []byte, before, found types.Mapping) error {
	err := dotenv.ParseWithFormat(bytes.NewReader(text), file, found, n.lookup(before, found), dotenv.DotEnv)
	if tooMuch := n.use(0); tooMuch != nil {
		return fmt.Errorf("%s: %w", file, tooMuch)
	}
	return err
}

// addLabels adds the labels in label files to each service. The result is the same as that of
// compose-go.
func (s *composeSource) addLabels(p *types.Project) error {
	for name, service := range p.Services {
		labels := types.Mapping{}
		for _, file := range service.LabelFiles {
			found := types.Mapping{}
			data, err := s.namedFiles.read(file)
			if err == nil {
				data, err = decodeText(file, data)
			}
			if err == nil {
				err = s.namedFiles.variables(file, data, labels, found)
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
	if full, err := template.SubstituteWithOptions(file, s.namedFiles.lookup(environ()), template.WithoutLogging); err == nil {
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

// limitSubstitution limits the total size of the values that a loader substitutes for variables
// to maxExpanded.
func limitSubstitution[M ~func(string) (string, bool)](substitute func(string, M) (string, error)) func(string, M) (string, error) {
	left := maxExpanded
	return func(text string, lookup M) (string, error) {
		out, err := substitute(text, func(name string) (string, bool) {
			value, ok := lookup(name)
			if left -= len(value); left < 0 {
				return "", ok
			}
			return value, ok
		})
		if left < 0 {
			return "", fmt.Errorf("the variables expand the file to more than %d MiB", maxExpanded>>20)
		}
		return out, err
	}
}
