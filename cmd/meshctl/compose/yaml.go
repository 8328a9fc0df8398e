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
