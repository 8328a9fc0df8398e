package compose

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/meshd/meshd/cmd/meshctl/input"
)

// composeText is the text of a Compose file with the positions of its values.
type composeText struct {
	name string
	text []byte
	// root is the first of the documents, or nil.
	root      *yaml.Node
	documents []*yaml.Node
	// warnings lists numbers and booleans whose text changes.
	warnings []string
	// dates lists the dates without quotes.
	dates []*yaml.Node
}

// newComposeText decodes a Compose file. It adds quotes to dates, because the YAML library would
// convert them to timestamps, which no key of a Compose file uses. Invalid YAML is accepted,
// because the loaders return better errors.
func newComposeText(name string, data []byte) (*composeText, error) {
	if name == "-" {
		name = "the standard input"
	}
	text, err := input.DecodeText(name, data)
	if err != nil {
		return nil, err
	}
	c := &composeText{name: name, text: text}
	for dec := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var document yaml.Node
		if err := dec.Decode(&document); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return c, invisibleCharError(name, text, err)
		}
		if c.root == nil {
			c.root = &document
		}
		c.documents = append(c.documents, &document)
		c.scan(&document, "")
	}
	lines := yamlLines(string(text))
	for _, node := range slices.Backward(c.dates) { // backwards, so that columns stay valid
		lines[node.Line-1] = quoteAt(lines[node.Line-1], node)
	}
	c.text = []byte(strings.Join(lines, ""))
	return c, nil
}

// yamlBreak matches what the YAML library treats as the end of a line.
var yamlBreak = regexp.MustCompile("\r\n|[\r\n\u0085\u2028\u2029]")

func yamlLines(text string) (lines []string) {
	start := 0
	for _, end := range yamlBreak.FindAllStringIndex(text, -1) {
		lines = append(lines, text[start:end[1]])
		start = end[1]
	}
	return append(lines, text[start:])
}

// lineNumber matches the position in errors of the YAML library.
var lineNumber = regexp.MustCompile(`line (\d+)`)

// invisibleCharError returns an error if YAML could not be parsed because of an invisible
// character, and nil otherwise.
func invisibleCharError(name string, text []byte, refusal error) error {
	lines := yamlLines(string(text))
	stopped := 0
	if found := lineNumber.FindStringSubmatch(refusal.Error()); found != nil {
		stopped, _ = strconv.Atoi(found[1]) // only digits
	}
	for number := min(stopped, len(lines)); number > max(0, stopped-3); number-- {
		line := lines[number-1]
		indent := line[:len(line)-len(strings.TrimLeft(line, " \t\u00a0"))]
		switch {
		case strings.Contains(indent, "\t"):
			return fmt.Errorf("%s:%d: the line begins with a tab, YAML takes spaces only", name, number)
		case strings.Contains(line, "\u00a0"):
			return fmt.Errorf("%s:%d: there is a no-break space in the line, YAML takes plain ones only", name, number)
		}
	}
	return nil
}

// quoteAt adds quotes to the plain value of a node. There may be an anchor before it.
func quoteAt(line string, node *yaml.Node) string {
	runes := []rune(line)
	start := len(string(runes[:min(node.Column-1, len(runes))]))
	at := strings.Index(line[start:], node.Value)
	if at < 0 {
		return line
	}
	at += start
	return line[:at] + `"` + node.Value + `"` + line[at+len(node.Value):]
}

// textKeys lists the keys whose values are always strings.
var textKeys = []string{"environment", "labels", "driver_opts", "options", "sysctls", "annotations"}

// scan collects the dates without quotes in document order. It also collects numbers and booleans
// below textKeys whose text would change.
func (c *composeText) scan(node *yaml.Node, parent string) {
	if node.Kind != yaml.MappingNode {
		for _, one := range node.Content {
			c.scan(one, "")
		}
		if node.Kind == yaml.ScalarNode && node.Style == 0 && node.Tag == "!!timestamp" {
			c.dates = append(c.dates, node)
		}
		return
	}
	for i := 0; i+1 < len(node.Content); i += 2 {
		key, value := node.Content[i], node.Content[i+1]
		c.scan(key, "")
		c.scan(value, key.Value)
		kind := map[string]string{"!!int": "number", "!!float": "number", "!!bool": "boolean"}[value.Tag]
		if !slices.Contains(textKeys, parent) || value.Style != 0 || kind == "" {
			continue
		}
		var plain any
		if err := value.Decode(&plain); err == nil && fmt.Sprint(plain) != value.Value {
			change := fmt.Sprintf("%s without quotes is a %s and becomes %v", value.Value, kind, plain)
			if parent == "environment" { // it may be a password
				change = "the value without quotes is a " + kind + ", and becomes another text"
			}
			c.warnings = append(c.warnings, fmt.Sprintf("%s:%d: %s.%s: %s", c.name, value.Line, parent, key.Value, change))
		}
	}
}
