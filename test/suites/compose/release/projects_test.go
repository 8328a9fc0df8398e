package release

import (
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/meshd/meshd/test/support/need"
)

// files are in the directory of each generated project.
var files = map[string]string{
	"web.env": "FROMFILE=1\nA=$x 'y'\nKEY=\n", "profile.json": "{}", "conf/a.conf": "a", "conf/sub/empty": "", "conf/run.sh": "#!/bin/sh",
	"part.yaml": "services: {db: {image: x, environment: {FROMPART: 1}}}",
}

// moreKeys has values that matter to "compose up", in the format of the tables.
const moreKeys = `
volumes | [./data:/d1, "./conf:/etc/app:ro"] |
volumes | [./conf/a.conf:/a.conf, /anonymous] |
volumes | ["/srv/shop:/srv:z", "data:/d2:nocopy", "/var/run/docker.sock:/s"] |
ports | ["127.0.0.1:81:80", "[::1]:81:80", "82-83:82-83/udp"] |
extra_hosts | ["b:192.0.2.2", "b1:192.0.2.3", "a:[::1]", "b:192.0.2.1"] |
environment | [KEY=, "T={{.Title}}", FROMFILE=2, UNSET] |
depends_on | {db: {condition: service_completed_successfully}} |
labels | {traefik.enable: "true", price: "$$5"} |
entrypoint | [] |
cpus | 0.1 |
security_opt | ["label=disable", "apparmor=unconfined"] |
`

// setting is a value for a key. Its path begins with the kind of object.
type setting struct {
	path  []string
	value string
}

// settings returns the rows of the tables that have every key of the Compose formats. Docker's loader takes the first ones.
func settings(t *testing.T) (all []setting, format3 int) {
	read := func(name string) string {
		text, err := os.ReadFile(need.Path("cmd/meshctl/compose/testdata/" + name))
		must(t, err)
		return string(text)
	}
	add := func(table string, path func(key []string) []string) {
		for line := range strings.Lines(table) {
			refused := strings.HasSuffix(line, "| refused\n")
			if cells := strings.Split(line, " |"); len(cells) > 2 && cells[0] != "build" && !refused {
				all = append(all, setting{path(strings.Split(cells[0], ".")), cells[1]})
			}
		}
	}
	ofService := func(key []string) []string { return append([]string{"services"}, key...) }
	old, specification, _ := strings.Cut(read("keys.txt"), "# Then what only")
	add(old+moreKeys, ofService)
	format3 = len(all)
	add(specification+moreKeys+moreKeys, ofService)
	nested, _, _ := strings.Cut(read("nested.txt"), "\njobs |")
	add(nested, func(key []string) []string {
		if key[0] == "services" {
			return key[:2]
		}
		return key[:1]
	})
	return all, format3
}

// generate returns a Compose file with random settings.
func generate(t *testing.T, random *rand.Rand, from []setting) string {
	project := keys{
		"services": keys{"db": keys{"image": "db"}, "web": keys{"image": "web:1"}, "app": keys{
			"image": "app", "networks": keys{"front": nil}, "volumes": []any{"data:/data"}, "secrets": []any{"key"}, "configs": []any{"conf"},
		}},
		"networks": keys{"front": nil}, "volumes": keys{"data": nil},
		"secrets": keys{"key": keys{"file": "./web.env"}}, "configs": keys{"conf": keys{"file": "./web.env"}},
	}
	for range 1 + random.IntN(12) {
		s := from[random.IntN(len(from))]
		names := keys{"networks": "front", "volumes": "data", "secrets": "key", "configs": "conf"}
		names["services"] = []string{"web", "app"}[random.IntN(2)]
		parent, key := project[s.path[0]].(keys), names[s.path[0]].(string)
		for _, next := range s.path[1:] {
			if _, exists := parent[key].(keys); !exists {
				parent[key] = keys{}
			}
			parent, key = parent[key].(keys), next
		}
		var value any
		must(t, yaml.Unmarshal([]byte(s.value), &value))
		parent[key] = value
	}
	text, err := yaml.Marshal(project)
	must(t, err)
	return string(text)
}
