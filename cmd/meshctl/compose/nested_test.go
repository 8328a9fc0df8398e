package compose

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/schema"

	"github.com/meshd/meshd/test/support/long"
)

// Keys of nested objects have an effect or are reported, too.
func TestNestedKeysAreSupportedOrReported(t *testing.T) {
	long.SkipShort(t)
	t.Setenv("KEY", "sesame")
	dir := t.TempDir()
	for name, text := range map[string]string{
		"web.env": "FROMFILE=1\n", "profile.json": "\ufeff{}",
		"part.yaml": "services: {part: {image: x, environment: {FROMPART: 1}}, db: {image: x, environment: {FROMPART: 1}}}",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	table, err := os.ReadFile("testdata/nested.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(table)) {
		cells := strings.SplitN(strings.TrimSpace(line), " | ", 3)
		if len(cells) < 3 {
			continue
		}
		t.Run(cells[0], func(t *testing.T) {
			file := filepath.Join(dir, "compose.yaml")
			if err := os.WriteFile(file, []byte(nested(cells[0], cells[1])), 0o600); err != nil {
				t.Fatal(err)
			}
			all, warning, err := deployedObjects(t, false, file)
			text, _ := json.Marshal(all) // cannot fail for strings
			if result := fmt.Sprintln(string(text), warning, err); !strings.Contains(result, cells[2]) {
				t.Errorf("%s\nwant %s", result, cells[2])
			}
		})
	}
	for _, key := range nestedKeys(t) {
		if !strings.Contains(string(table), "\n"+key+" | ") && !strings.Contains(string(table), "\n"+key+".") {
			t.Errorf("%s is not in testdata/nested.txt", key)
		}
	}
}

// nested returns a Compose file with a value at a key.
func nested(key, value string) string {
	parts := map[string]string{
		"networks": "{front: {}}", "volumes": "{data: {}}", "configs": "{conf: {file: ./web.env}}", "secrets": "{key: {file: ./web.env}}",
	}
	web := "image: x, networks: [front], volumes: ['data:/data'], configs: [conf], secrets: [key]"
	kind, below, _ := strings.Cut(key, ".")
	switch kind {
	case "services":
		name, _, _ := strings.Cut(below, ".")
		web = "image: x, " + name + ": " + value
	case "networks", "volumes", "configs", "secrets":
		name, _, _ := strings.Cut(parts[kind][1:], ":")
		parts[kind] = "{" + name + ": " + value + "}"
	default:
		parts[kind] = value
	}
	text := "services:\n  web: {" + web + "}\n  db: {image: x, environment: {DB: 1}}\n"
	for name, value := range parts {
		text += name + ": " + value + "\n"
	}
	return text
}

// nestedKeys returns the keys of the Compose formats' objects, except for parts that are reported
// as a whole.
func nestedKeys(t *testing.T) (keys []string) {
	type object struct {
		Ref               string `json:"$ref"`
		Properties        map[string]*object
		PatternProperties map[string]*object
		Items             json.RawMessage
		OneOf             []*object
	}
	var all struct {
		Properties map[string]*object
		Defs       map[string]*object `json:"$defs"`
	}
	if err := json.Unmarshal([]byte(schema.Schema), &all); err != nil {
		t.Fatal(err)
	}
	var walk func(path string, o *object)
	walk = func(path string, o *object) {
		if name, ok := strings.CutPrefix(o.Ref, "#/$defs/"); ok {
			o = all.Defs[name]
		}
		for key, below := range o.Properties {
			keys = append(keys, path+"."+key)
			walk(path+"."+key, below)
		}
		for pattern, below := range o.PatternProperties {
			if pattern != "^x-" {
				walk(path+".*", below)
			}
		}
		for _, one := range o.OneOf {
			walk(path, one)
		}
		var items object
		if json.Unmarshal(o.Items, &items) == nil {
			walk(path, &items)
		}
	}
	for kind, name := range map[string]string{"networks": "network", "volumes": "volume", "configs": "config", "secrets": "secret"} {
		walk(kind, all.Defs[name])
	}
	for _, def := range []string{"container_spec", "workload_spec", "service"} {
		for _, key := range []string{"configs", "credential_spec", "depends_on", "env_file", "extends", "logging", "networks", "ports", "secrets", "ulimits", "volumes"} {
			if o := all.Defs[def].Properties[key]; o != nil {
				walk("services."+key, o)
			}
		}
	}
	for key := range all.Properties {
		if key != "services" {
			keys = append(keys, key)
		}
	}
	if len(keys) < 80 {
		t.Fatalf("the schema has only %v", keys)
	}
	return keys
}
