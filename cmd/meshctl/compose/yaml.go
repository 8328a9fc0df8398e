package compose

import (
	"bytes"
	"regexp"
	"strings"

	dockerloader "github.com/docker/cli/cli/compose/loader"
	"go.yaml.in/yaml/v3"
)

// flowYAML returns a value as YAML in flow style. That has no block scalars, which the library writes wrongly if they begin with white space.
func flowYAML(value any) ([]byte, error) {
	text, err := yaml.Marshal(struct {
		V any `yaml:"v,flow"`
	}{value})
	return bytes.TrimPrefix(text, []byte("v: ")), err
}

// toMap returns a loaded project in the form of a parsed file.
func toMap(project any) (map[string]any, error) {
	text, err := flowYAML(project)
	if err != nil {
		return nil, err
	}
	return dockerloader.ParseYAML(text)
}

// readableYAML returns a value as YAML in block style. With escaped set, it doubles the dollar signs in values.
func readableYAML(value any, escaped bool) (string, error) {
	text, err := flowYAML(value)
	if err != nil {
		return "", err
	}
	var root yaml.Node
	if err := yaml.Unmarshal(text, &root); err != nil {
		return "", err
	}
	restyle(&root, escaped)
	var out strings.Builder
	enc := yaml.NewEncoder(&out)
	enc.SetIndent(2)
	err = enc.Encode(&root)
	return out.String(), err
}

// plainLines matches text that is safe as a block scalar.
var plainLines = regexp.MustCompile(`^[!-~][ -~]*\n[ -~\n]*$`)

func restyle(node *yaml.Node, escaped bool) {
	if node.Style != yaml.DoubleQuotedStyle || plainLines.MatchString(node.Value) {
		node.Style = 0
	}
	if escaped {
		node.Value = strings.ReplaceAll(node.Value, "$", "$$")
	}
	for i, child := range node.Content {
		restyle(child, escaped && (node.Kind != yaml.MappingNode || i%2 == 1))
	}
}

// services returns the services of a parsed file by name.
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

// mappings returns the items of a parsed list that are mappings.
func mappings(list any) (all []map[string]any) {
	items, _ := list.([]any)
	for _, item := range items {
		if m, ok := item.(map[string]any); ok {
			all = append(all, m)
		}
	}
	return all
}

// escape doubles the dollar signs in a parsed value.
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
