package docs

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

var meshLabel = regexp.MustCompile(`\bmesh\.[a-z][a-z.-]*[a-z][0-9]?\b`)

// The reference must explain each label that users can set, and no page may name another one.
func TestLabelsMatchTheCode(t *testing.T) {
	// The value is whether the reference contains the label. Guides show the warning about a misspelt one.
	declared := map[string]bool{"mesh.publsh": true, netopt.Multicast: false, label.HTTP: false, label.Translated: false}
	declared["mesh.internal"] = true // the domain of devices
	for _, l := range label.All() {
		declared[l.Name] = false
	}
	pages, err := filepath.Glob(root + "/docs/*.md")
	if err != nil || len(declared) < 20 {
		t.Fatal(len(declared), err)
	}
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		// A package is called mesh, too.
		for _, name := range slices.Compact(slices.Sorted(slices.Values(meshLabel.FindAllString(strings.ReplaceAll(string(text), "/mesh.", "/"), -1)))) {
			if strings.HasPrefix(name, label.Port) || name+"." == label.Port {
				name = label.Port
			}
			if strings.HasPrefix(name+".", label.PolicyOfStack) {
				name = label.PolicyOfStack
			}
			if name+"-" == label.Translated {
				name = label.Translated
			}
			if _, ok := declared[name]; !ok && strings.HasPrefix(name, label.HTTP+".") {
				// A route with a name: mesh.http.api.port.
				_, setting, _ := strings.Cut(strings.TrimPrefix(name, label.HTTP+"."), ".")
				name = label.HTTP + "." + setting
			}
			if _, ok := declared[name]; !ok {
				t.Errorf("%s: the code has no label %s", filepath.Base(page), name)
			}
			declared[name] = declared[name] || filepath.Base(page) == "reference.md"
		}
	}
	for name, explained := range declared {
		if !explained {
			t.Errorf("docs/reference.md does not explain label %s", name)
		}
	}
}
