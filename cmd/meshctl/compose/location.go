package compose

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// locationPattern matches the path of a value in errors of the loaders.
var locationPattern = regexp.MustCompile(`(?:services|networks|volumes|secrets|configs)(?:\.[\w.-]+|\[[\w.-]+\][\w.-]*)|(?:service|network|volume|secret|config) "?[\w.-]+`)

// allFiles returns the Compose files of the command and those that they refer to.
func (s *composeSource) allFiles() []*composeText { return slices.Concat(s.texts, s.included) }

// addLocation adds the file name and line to an error about a value in a Compose file.
func (s *composeSource) addLocation(err error) error {
	files := s.allFiles()
	if err == nil {
		return nil
	}
	message := strings.Replace(err.Error(), " false schema", ": the Compose formats have no such key", 1)
	path := strings.NewReplacer("[", ".", "]", "").Replace(locationPattern.FindString(message))
	if kind, name, ok := strings.Cut(path, " "); ok {
		path = kind + "s." + strings.Trim(name, `"`)
	}
	at, depth := "", 1 // a kind of object without a name is not specific enough
	for _, file := range files {
		if strings.Contains(message, file.name+":") && regexp.MustCompile(regexp.QuoteMeta(file.name)+`:\d`).MatchString(message) {
			return err
		}
		if file.root == nil || path == "" {
			continue
		}
		if line, deep := lineOf(file.root, strings.TrimRight(path, "."), message); deep > depth {
			at, depth = fmt.Sprintf("%s:%d: ", file.name, line), deep
		}
	}
	if at == "" {
		at = lineWith(files, message[strings.LastIndexAny(message, " \n")+1:])
	}
	if at == "" && message == err.Error() {
		return err
	}
	return locatedError{err, at + message}
}

// locatedError is an error with its location in the message.
type locatedError struct {
	error
	message string
}

func (e locatedError) Error() string { return e.message }

func (e locatedError) Unwrap() error { return e.error }

// lineWith returns the location of the only line that contains value.
func lineWith(files []*composeText, value string) (at string) {
	if value = strings.Trim(value, `"'`); len(value) < 3 {
		return ""
	}
	for _, file := range files {
		for i, line := range strings.Split(string(file.text), "\n") {
			if !strings.Contains(line, value) {
				continue
			}
			if at != "" {
				return ""
			}
			at = fmt.Sprintf("%s:%d: ", file.name, i+1)
		}
	}
	return at
}

// lineOf follows a path of keys as far as possible, and then looks for a key that the message
// contains in quotes.
func lineOf(node *yaml.Node, path, message string) (line, depth int) {
	switch node.Kind {
	case yaml.DocumentNode:
		return lineOf(node.Content[0], path, message)
	case yaml.AliasNode:
		return node.Line, 0
	case yaml.ScalarNode: // has no children
	case yaml.MappingNode:
		for i := 0; i+1 < len(node.Content); i += 2 {
			key, value := node.Content[i], node.Content[i+1]
			if path == "" && strings.Contains(message, "'"+key.Value+"'") {
				return key.Line, 1
			}
			if key.Tag == "!!merge" && depth == 0 {
				line = cmp.Or(line, mergedLine(value, path))
			}
			rest, ok := strings.CutPrefix(path, key.Value)
			if path == "" || !ok || rest != "" && rest[0] != '.' {
				continue
			}
			below, deep := lineOf(value, strings.TrimPrefix(rest, "."), message)
			if deep == 0 {
				below = key.Line
			}
			if deep+1 > depth {
				line, depth = below, deep+1
			}
		}
	case yaml.SequenceNode:
		index, rest, _ := strings.Cut(path, ".")
		for i, one := range node.Content {
			if fmt.Sprint(i) == index {
				below, deep := lineOf(one, rest, message)
				if deep == 0 {
					below = one.Line
				}
				return below, deep + 1
			}
		}
	}
	if line > 0 {
		depth = max(depth, 1)
	}
	return line, depth
}

// mergedLine returns the line of the first key of a path in the mappings that "<<" names, or zero if they lack it.
func mergedLine(merged *yaml.Node, path string) int {
	first, _, _ := strings.Cut(path, ".")
	for _, one := range append([]*yaml.Node{merged}, merged.Content...) {
		for i := 0; one.Alias != nil && i < len(one.Alias.Content); i += 2 {
			if key := one.Alias.Content[i]; key.Value == first {
				return key.Line
			}
		}
	}
	return 0
}
