package compose

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"
	dockerloader "github.com/docker/cli/cli/compose/loader"
	dockertypes "github.com/docker/cli/cli/compose/types"

	"github.com/meshd/meshd/cmd/meshctl/compose/specs"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
)

// composeKeys lists the keys of a service that only "compose up" gives an effect.
var composeKeys = []string{"container_name", "devices", "gpus", "links", "network_mode", "privileged", "shm_size", "volumes_from"}

// printDifferences says where "stack deploy" reads the files differently from Docker's command, and from Compose.
func (s *composeSource) printDifferences(w io.Writer, stack *specs.Stack) {
	defer printDeprecated(w, stack.Config.Services)
	all := s.differences
	if s.fallback != nil {
		fmt.Fprintf(w, "Note: reading the Compose Specification instead of the format of \"docker stack\" (%.200s). "+
			"It has other rules for merging files, for && in commands and for ranges of ports.\n", terminal.Printable(s.fallback.Error()))
	}
	if len(s.names) == 1 && slices.Contains(cli.DefaultFileNames, filepath.Base(s.names[0])) {
		for _, name := range cli.DefaultOverrideFileNames {
			if _, err := os.Stat(filepath.Join(s.dir, name)); err == nil {
				all = append(all, "does not read "+name)
			}
		}
	}
	for _, file := range s.allFiles() {
		config, _ := dockerloader.ParseYAML(file.text) // the loader has reported errors
		for name, service := range services(config) {
			all = append(all, differencesOf(service)...)
			if service["restart"] == "no" && slices.Contains(stack.Ignored, specs.ServiceKey(name, "restart")) {
				all = append(all, `ignores restart: "no"`)
			}
			if service["profiles"] != nil {
				all = append(all, "cannot enable the profile of "+name)
			}
		}
	}
	if slices.Sort(all); len(all) > 0 {
		fmt.Fprintf(w, "Note: unlike Compose, this command %s. To run the project as Compose does, use \"meshctl compose up\".\n",
			terminal.Printable(strings.Join(slices.Compact(all), "; ")))
	}
}

func printDeprecated(w io.Writer, all dockertypes.Services) {
	var text string
	if slices.ContainsFunc(all, func(s dockertypes.ServiceConfig) bool { return s.ContainerName != "" }) {
		text += "container_name: " + dockertypes.DeprecatedProperties["container_name"] + "\n\n"
	}
	if slices.ContainsFunc(all, func(s dockertypes.ServiceConfig) bool { return len(s.Expose) > 0 }) {
		text += "expose: " + dockertypes.DeprecatedProperties["expose"] + "\n\n"
	}
	if text != "" {
		fmt.Fprint(w, "Ignoring deprecated options:\n\n"+text)
	}
}

func differencesOf(service map[string]any) (all []string) {
	for _, key := range composeKeys {
		if service[key] != nil && service[key] != false && service[key] != "none" {
			all = append(all, "ignores "+key)
		}
	}
	volumes, _ := service["volumes"].([]any)
	for _, v := range volumes {
		if long, ok := v.(map[string]any); ok {
			v = long["source"]
		}
		if strings.HasPrefix(fmt.Sprint(v), ".") {
			all = append(all, "expects the sources of relative bind mounts on the nodes")
		}
	}
	return all
}

// compareEnvFile records whether Compose would find other values in an env_file.
func (s *composeSource) compareEnvFile(name string, text []byte) {
	literal, parsed, empty := map[string]string{}, map[string]string{}, func(string) (string, bool) { return "", true }
	parse := new(composeSource).parseVariables // the file has been counted
	err := cmp.Or(parse(rawFormat, name, text, literal, empty), parse(dotEnvFormat, name, text, parsed, empty))
	if err == nil && !maps.Equal(literal, parsed) {
		s.differences = append(s.differences, "takes quotes, $ and # in "+filepath.Base(name)+" literally")
	}
}
