package compose

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/schema"
	"github.com/google/go-cmp/cmp"

	"github.com/meshd/meshd/cmd/meshctl/clitest"
)

// rest contains the objects that the services in testdata/keys.txt refer to.
const rest = `
  db: {image: db}
networks: {front: {}}
volumes: {data: {}}
configs: {conf: {file: ./web.env}}
secrets: {key: {file: ./web.env}}
`

// keyCase is a line of testdata/keys.txt: a service key and the resulting setting in the cluster.
type keyCase struct{ service, key, value, want string }

// Every service key either has an effect or is reported. The result does not depend on the
// loader: adding a line that only the Compose Specification supports must not change the rest.
func TestServiceKeysAreSupportedOrReported(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "web.env"), []byte("FROMFILE=1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	table, err := os.ReadFile("testdata/keys.txt")
	if err != nil {
		t.Fatal(err)
	}
	old, specification, _ := strings.Cut(string(table), "# Then what only")
	all, warning := deployedText(t, dir, checkKeys(t, dir, old))
	other, otherWarning := deployedText(t, dir, checkKeys(t, dir, old)+"name: shop\n")
	note := regexp.MustCompile(`Note: reading the Compose Specification.*\bname\b.*\n`).FindString(otherWarning)
	if diff := cmp.Diff(values(all), values(other)); diff != "" || note == "" || warning != strings.Replace(otherWarning, note, "", 1) {
		t.Errorf("the readers differ: %q, %q\n%s", warning, otherWarning, diff)
	}
	checkKeys(t, dir, specification)
	for _, key := range serviceKeys(t) {
		if !strings.Contains(string(table), "\n"+key+" | ") && !strings.Contains(string(table), "\n"+key+".") {
			t.Errorf("%s is not in testdata/keys.txt", key)
		}
	}
}

// checkKeys deploys one service per line, and returns the Compose file.
func checkKeys(t *testing.T, dir, table string) string {
	text, ignored := "services:\n", []string{}
	var cases []keyCase
	for line := range strings.Lines(table) {
		cells := strings.SplitN(strings.TrimSpace(line), " | ", 3)
		if len(cells) < 3 {
			continue
		}
		c := keyCase{fmt.Sprint("s", len(cases)), cells[0], cells[1], cells[2]}
		if c.want == "refused" {
			checkRefused(t, c)
			continue
		}
		cases = append(cases, c)
		image := "image: x, "
		if c.key == "image" || c.key == "extends" {
			image = ""
		}
		text += "  " + c.service + ": {" + image + strings.ReplaceAll(c.key, ".", ": {") + ": " + c.value + strings.Repeat("}", strings.Count(c.key, ".")+1) + "\n"
		if c.want == "ignored" {
			ignored = append(ignored, strings.Replace(c.key, ".front", "", 1))
		}
	}
	text += rest
	all, warning := deployedText(t, dir, text)
	slices.Sort(ignored)
	if message := "Ignoring unsupported options: " + strings.Join(ignored, ", ") + "\n\n"; !strings.HasPrefix(warning, message) {
		t.Errorf("the message is %q\nwant %q", warning, message)
	}
	for _, c := range cases {
		spec := string(all["services"]["shop_"+c.service])
		switch c.want {
		case "ignored":
		case "deprecated":
			if !strings.Contains(warning, "\n\n"+c.key+": ") {
				t.Errorf("%s is not in the message %q", c.key, warning)
			}
		default:
			if !strings.Contains(spec, c.want) {
				t.Errorf("%s: the service is %s\nwant %s", c.key, spec, c.want)
			}
		}
	}
	return text
}

func checkRefused(t *testing.T, c keyCase) {
	t.Helper()
	file := clitest.File(t, "services:\n  web: {image: x, "+c.key+": "+c.value+"}"+strings.Split(rest, "networks:")[0])
	if _, _, err := deployedObjects(t, false, file); err == nil || !strings.Contains(err.Error(), "services.web."+c.key+": ") {
		t.Errorf("%s: got %v, want a refusal", c.key, err)
	}
}

func deployedText(t *testing.T, dir, text string) (createdObjects, string) {
	t.Helper()
	file := filepath.Join(dir, "compose.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	all, warning, err := deployedObjects(t, false, file)
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return all, warning
}

// serviceKeys returns the keys of a service, including those below deploy and healthcheck.
func serviceKeys(t *testing.T) (keys []string) {
	type object struct {
		Properties map[string]object
	}
	var all struct {
		Defs map[string]object `json:"$defs"`
	}
	if err := json.Unmarshal([]byte(schema.Schema), &all); err != nil {
		t.Fatal(err)
	}
	var walk func(path string, o object)
	walk = func(path string, o object) {
		for key, below := range o.Properties {
			keys = append(keys, path+key)
			walk(path+key+".", below)
		}
	}
	for _, name := range []string{"container_spec", "workload_spec", "service"} {
		for key := range all.Defs[name].Properties {
			keys = append(keys, key)
		}
	}
	walk("deploy.", all.Defs["deployment"])
	walk("healthcheck.", all.Defs["healthcheck"])
	slices.Sort(keys)
	if len(keys) < 100 {
		t.Fatalf("the schema has only %v", keys)
	}
	return keys
}
