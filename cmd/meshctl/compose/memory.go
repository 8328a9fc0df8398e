package compose

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/cli/pkg/kvfile"
	"go.yaml.in/yaml/v3"

	"github.com/meshd/meshd/cmd/meshctl/input"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
)

// addMemoryFile creates a file that exists in memory until the stack has been deployed. It
// returns its path.
func (r *stackConfig) addMemoryFile(name, data string) (string, error) {
	file, path, err := input.MemoryFile(name, data)
	if err == nil {
		r.memoryFiles = append(r.memoryFiles, file)
	}
	return path, err
}

// useMemoryFile writes the content of a secret or config to a file in memory if it comes from the
// environment, the Compose file or a pipe. Docker's loader only supports files, and a secret must
// not be written to a disk.
func (r *stackConfig) useMemoryFile(kind, name string, o types.FileObjectConfig) error {
	data, origin := o.Content, "content: "+quoted(o.Content)
	if o.Environment != "" {
		value, ok := r.source.env.Resolve(o.Environment)
		if !ok {
			return fmt.Errorf("%s.%s: the environment variable %s is not set", kind, name, o.Environment)
		}
		data, origin = value, "environment: "+quoted(o.Environment)
	} else if input.IsPipe(o.File) {
		text, err := r.source.readNamed(o.File)
		if err != nil {
			return fmt.Errorf("%s.%s: %w", kind, name, err)
		}
		data, origin = string(text), "file: "+scalar(o.File)
	} else if o.Content == "" {
		if _, err := input.ReadFile(o.File); errors.Is(err, input.ErrTooLarge) {
			return err
		}
		return nil // only a deploy needs the file
	}
	path, err := r.addMemoryFile(kind+"."+name, data)
	if err != nil {
		return err
	}
	if !r.source.raw {
		origin = escape(origin).(string)
	}
	r.origins["file: "+path] = origin
	config := mapAt(r.config, kind, name)
	delete(config, "environment")
	delete(config, "content")
	config["file"] = path
	return nil
}

// quoted returns a string in double quotes, as in YAML.
func quoted(text string) string {
	out, _ := json.Marshal(text)           // cannot fail for strings
	return terminal.Printable(string(out)) // JSON does not escape all control characters
}

// scalar returns a string as YAML on one line, in quotes if necessary.
func scalar(text string) string {
	if out, err := yaml.Marshal(text); err == nil && bytes.Count(out, []byte("\n")) == 1 {
		return terminal.Printable(strings.TrimSuffix(string(out), "\n"))
	}
	return quoted(text)
}

// decodeEnvFiles checks the files in env_file. It replaces those that are not UTF-8 with decoded
// copies, because Docker's loader only supports UTF-8. resolve returns the absolute path of a
// file.
func (r *stackConfig) decodeEnvFiles(config map[string]any, resolve func(string) string) error {
	for name, service := range services(config) {
		var entries []any
		switch value := service["env_file"].(type) {
		case string:
			entries = []any{value}
		case []any:
			entries = value
		default:
			continue // missing, or rejected by Docker's loader
		}
		var files []any
		for _, entry := range entries {
			path, isText := entry.(string)
			detail, _ := entry.(map[string]any)
			if !isText {
				path, isText = detail["path"].(string)
			}
			if !isText {
				return fmt.Errorf("services.%s.env_file: an entry must be the name of a file, or a mapping with its path", name)
			}
			file, err := r.decodeEnvFile(path, resolve(path))
			if errors.Is(err, fs.ErrNotExist) && detail["required"] == false {
				continue
			}
			if err != nil {
				return fmt.Errorf("services.%s.env_file: %w", name, err)
			}
			files = append(files, file)
		}
		if delete(service, "env_file"); len(files) > 0 {
			service["env_file"] = files
		}
	}
	return nil
}

// decodeEnvFile returns the path of a file with the same variables in UTF-8. name is the path in
// the Compose file.
func (r *stackConfig) decodeEnvFile(name, path string) (string, error) {
	data, err := r.source.readNamed(path)
	if err != nil {
		return "", err
	}
	text, err := input.DecodeText(path, data)
	if err != nil {
		return "", err
	}
	r.compareEnvFile(path, text)
	number := 0
	for line := range strings.Lines(string(text)) {
		number++
		if _, err := kvfile.ParseFromReader(strings.NewReader(line), nil); err != nil {
			return "", fmt.Errorf(`%s:%d: %w; "meshctl compose up" reads the syntax of Compose`, path, number, err)
		}
	}
	if input.IsPipe(path) || !bytes.Equal(data, text) {
		path, err = r.addMemoryFile("env_file", string(text))
	}
	r.origins["- "+path] = "- " + scalar(name)
	return path, err
}
