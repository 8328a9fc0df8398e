package lint

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/meshd/meshd/orchestrator/label"
)

func TestMistakes(t *testing.T) {
	for _, c := range []struct {
		at          place
		key, advice string
	}{
		{onService, "mesh.publish", ""},
		{onService, "mesh.publish.5432", ""},
		{onService, "mesh.port.metrics", ""},
		{onService, "mesh.http.api.header.X-Id", ""},
		{onService, "meshctl.import.stopped", ""},
		{onService, "mesh", ""},
		{onService, "mesh-version", ""},
		{onCluster, "mesh.volume", ""},
		{onNode, "mesh.disk-full", ""},
		{onService, "mesh.publsh", "mean mesh.publish$"},
		{onService, "mesh.publish ", "mean mesh.publish$"},
		{onService, "MESH.PUBLISH", "mean mesh.publish$"},
		{onService, "meshd.publish", "mean mesh.publish$"},
		{onService, "mesh_publish", "mean mesh.publish$"},
		{onService, "mesh.pubilsh.5432", "mean mesh.publish.5432$"},
		{onService, "mesh.bl", "mean mesh.lb$"},
		{onService, "mesh.https.api.header.X-Id", "mean mesh.http.api.header.X-Id$"},
		{onService, "mesh.htp.rate", "mean mesh.http.rate$"},
		{onService, "mesh.http", "mean mesh.http.host$"},
		{onService, "mesh.host", "mean mesh.http.host$"},
		{onService, "mesh.zone", "^remove it, or look up"},
		{onService, "mesh.engine-socket", "--container-label"},
		{onService, "mesh.weight", "node update"},
		{onService, "mesh.acme.email", "whole cluster"},
		{onTask, "mesh.http.host", "^set it on the service"},
		{onTask, "mesh.publsh", "mean mesh.publish; set it on the service"},
		{onContainer, "mesh.privileged", "containers of a service"},
		{onNetwork, "mesh.encrypted", "--opt encrypted"},
		{onNode, "mesh.allow-privileged", "meshd sets it"},
	} {
		m, found := mistake(c.at, c.key)
		if found != (c.advice != "") || !regexp.MustCompile(c.advice).MatchString(m.Advice) {
			t.Errorf("%q on %s: %+v, %v; want the advice %q", c.key, c.at, m, found, c.advice)
		}
	}
}

func TestEachLabelHasAPlace(t *testing.T) {
	files, err := filepath.Glob("../*.go")
	var source []byte
	for _, file := range files {
		text, _ := os.ReadFile(file)
		source = append(source, text...)
	}
	declared := regexp.MustCompile(`= "(mesh\..*)"`).FindAllStringSubmatch(string(source), -1)
	if len(declared) < 50 {
		t.Fatalf("found only %d labels: %v", len(declared), err)
	}
	for _, m := range declared {
		if m[1] != label.HTTP && placeAdvice(onSecret, m[1]) == "" {
			t.Errorf("%s is missing from the known labels", m[1])
		}
	}
}

func TestMistakesAreLimited(t *testing.T) {
	labels := map[string]string{}
	for i := range 1000 {
		labels[fmt.Sprint("mesh.", i)] = ""
	}
	if n := len(Container(labels)); n != maxMistakes {
		t.Errorf("%d mistakes, want %d", n, maxMistakes)
	}
}

func FuzzMistake(f *testing.F) {
	for _, key := range []string{"mesh.", "mesh.htp.`reboot`", "mesh.\x1b[2J\n", "mesh.publsh." + strings.Repeat("1", 5000)} {
		f.Add(key)
	}
	f.Fuzz(func(t *testing.T, key string) {
		m, found := mistake(onSecret, key)
		if text := m.Says + m.Advice; len(text) > 1200 || strings.ContainsAny(text, "`\n\x1b") || strings.HasPrefix(key, prefix) && !found {
			t.Errorf("%q: %+v, %v", key, m, found)
		}
	})
}
