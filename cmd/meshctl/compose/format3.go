package compose

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	dockerloader "github.com/docker/cli/cli/compose/loader"
	"github.com/docker/cli/cli/compose/schema"
	"github.com/docker/cli/cli/compose/template"
	dockertypes "github.com/docker/cli/cli/compose/types"
	"github.com/docker/cli/opts/swarmopts"

	"github.com/meshd/meshd/cmd/meshctl/compose/specs"
)

// errLosesKeys means that the other loader has to be used.
var errLosesKeys = errors.New("a part of the file is dropped by Docker's loader")

// format3 is a load by Docker's loader. Its fields have what that would drop.
type format3 struct {
	*composeSource
	built    []string
	envFiles map[string][]string // by service
	ignored  []specs.Key
}

// loadFormat3 loads the files with Docker's loader. If that refuses them, it sets fallback and returns nil.
func (s *composeSource) loadFormat3() (*specs.Stack, error) {
	f := &format3{composeSource: s, envFiles: map[string][]string{}}
	var config *dockertypes.Config
	if config, s.fallback = f.config(); config == nil {
		return nil, nil
	}
	for i, service := range config.Services {
		config.Services[i].EnvFile = f.envFiles[service.Name]
	}
	stack, err := specs.FromConfig(config)
	if err != nil {
		return nil, err
	}
	for _, name := range f.built {
		stack.Services[name].Built = true
	}
	stack.Ignored = f.ignored
	return stack, nil
}

func (f *format3) config() (*dockertypes.Config, error) {
	details := dockertypes.ConfigDetails{WorkingDir: f.dir, Environment: f.env}
	for _, text := range f.texts {
		file, err := dockerloader.ParseYAML(text.text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", text.name, err)
		}
		for name, service := range services(file) {
			if err := cmp.Or(f.findDropped(name, service), f.keepAddresses(name, service), f.inlineEnvFiles(name, service)); err != nil {
				return nil, err
			}
		}
		details.ConfigFiles = append(details.ConfigFiles, dockertypes.ConfigFile{Filename: text.name, Config: file})
	}
	details.Version = schema.Version(details.ConfigFiles[0].Config)
	config, err := dockerloader.Load(details, func(o *dockerloader.Options) { o.SkipInterpolation = f.raw })
	if err != nil {
		return nil, err
	}
	return config, nil
}

// findDropped looks at the parts of a service in which Docker's schema allows more keys than its types have.
func (f *format3) findDropped(name string, service map[string]any) error {
	if _, found := service["oom_score_adj"]; found {
		return errLosesKeys
	}
	if service["build"] != nil {
		f.built = append(f.built, name)
	}
	for _, kind := range []string{"secrets", "configs"} {
		for _, ref := range mappings(service[kind]) {
			f.ignoreOthers(name, kind, ref, "source", "target", "uid", "gid", "mode")
		}
	}
	for _, volume := range mappings(service["volumes"]) {
		for kind, needed := range map[string]string{"tmpfs": "mode", "bind": "recursive", "volume": "labels"} {
			options, _ := volume[kind].(map[string]any)
			if options[needed] != nil {
				return errLosesKeys
			}
			f.ignoreOthers(name, "volumes."+kind, options, "size", "propagation", "nocopy", "subpath")
		}
	}
	return nil
}

func (f *format3) ignoreOthers(service, path string, values map[string]any, known ...string) {
	for key := range values {
		if !slices.Contains(known, key) && !strings.HasPrefix(key, "x-") {
			f.ignored = append(f.ignored, specs.ServiceKey(service, path+"."+key))
		}
	}
}

// substitute fills in the variables of a text. The loader reports errors.
func (f *format3) substitute(text string) string {
	if full, err := template.Substitute(text, f.env.Resolve); err == nil && !f.raw {
		return full
	}
	return text
}

var portWithAddress = regexp.MustCompile(`^(.+):([^:]*:[^:]+)$`)

// keepAddresses expands the ports that have the form ADDRESS:PUBLISHED:TARGET, so that the address survives the merging of files.
func (f *format3) keepAddresses(name string, service map[string]any) error {
	written, _ := service["ports"].([]any)
	var ports []any
	for i, port := range written {
		text, _ := port.(string)
		var parsed swarmopts.PortOpt
		parts := portWithAddress.FindStringSubmatch(f.substitute(text))
		if parts == nil {
			ports = append(ports, port)
		} else if err := parsed.Set(parts[2]); err != nil {
			return fmt.Errorf("services.%s.ports.%d: %w", name, i, err)
		}
		for _, p := range parsed.Value() {
			ports = append(ports, map[string]any{
				"mode": specs.AddressMode + parts[1], "published": int(p.PublishedPort), "target": int(p.TargetPort), "protocol": string(p.Protocol),
			})
		}
		service["ports"] = ports
	}
	return nil
}

// inlineEnvFiles moves the variables of env_file to environment, because Docker's loader reads only UTF-8, and a pipe only once.
func (f *format3) inlineEnvFiles(name string, service map[string]any) error {
	files, err := envFilesOf(service["env_file"])
	if err == nil {
		files, err = f.inline(files, service)
	}
	if err != nil {
		return fmt.Errorf("services.%s.env_file: %w", name, err)
	}
	for _, file := range files {
		f.envFiles[name] = append(f.envFiles[name], f.substitute(file.Path))
	}
	delete(service, "env_file")
	return nil
}

// inline adds the variables that a service does not set itself, and returns the files that exist.
func (f *format3) inline(files []types.EnvFile, service map[string]any) ([]types.EnvFile, error) {
	variables, found, err := f.readEnvFiles(files, f.resolve)
	for key, value := range variables {
		if !f.raw {
			value = escape(value).(string)
		}
		switch own := service["environment"].(type) {
		case nil:
			service["environment"] = map[string]any{key: value}
		case map[string]any:
			if _, set := own[key]; !set {
				own[key] = value
			}
		case []any:
			if entry := any(key + "=" + value); !slices.Contains(own, entry) { // a later entry wins
				service["environment"] = append([]any{entry}, own...)
			}
		}
	}
	return found, err
}

func envFilesOf(value any) (files []types.EnvFile, _ error) {
	entries, isList := value.([]any)
	if !isList && value != nil {
		entries = []any{value}
	}
	for _, entry := range entries {
		long, _ := entry.(map[string]any)
		if long != nil {
			entry = long["path"]
		}
		path, isText := entry.(string)
		if !isText {
			return nil, errors.New("an entry must be the name of a file, or a mapping with its path")
		}
		files = append(files, types.EnvFile{Path: path, Required: long["required"] != false})
	}
	return files, nil
}
